//! Values as ActiveMQ writes them, and what nobody should write.

use proptest::prelude::*;

use super::*;

/// A map with one entry of each type, as ActiveMQ's client writes it.
fn all_types() -> Vec<u8> {
    let mut bytes = vec![0, 0, 0, 13];
    let mut entry = |name: &str, code: u8, value: &[u8]| {
        bytes.extend([0, 1]);
        bytes.extend(name.as_bytes());
        bytes.push(code);
        bytes.extend(value);
    };
    entry("a", 0, &[]);
    entry("b", 1, &[1]);
    entry("c", 2, &[0xff]);
    entry("d", 3, &[0, b'x']);
    entry("e", 4, &[0x80, 0]);
    entry("f", 5, &[0, 0, 0, 7]);
    entry("g", 6, &[0, 0, 0, 1, 0, 0, 0, 0]);
    entry("h", 7, &1.5_f64.to_be_bytes());
    entry("i", 8, &2.5_f32.to_be_bytes());
    entry("j", 9, b"\0\x02hi");
    entry("k", 10, &[0, 0, 0, 2, 8, 9]);
    // One entry, which is a list of two.
    entry(
        "l",
        11,
        &[0, 0, 0, 1, 0, 1, b'x', 12, 0, 0, 0, 2, 2, 1, 2, 2],
    );
    entry("m", 13, b"\0\0\0\x03big");
    bytes
}

#[test]
fn each_type_is_read() {
    let bytes = all_types();
    let map = PrimitiveMap::new(&bytes);
    let values: Vec<Primitive<'_>> = map.clone().map(|entry| entry.unwrap().1).collect();
    assert_eq!(
        values[..11],
        [
            Primitive::Null,
            Primitive::Bool(true),
            Primitive::Byte(-1),
            Primitive::Char(u16::from(b'x')),
            Primitive::Short(i16::MIN),
            Primitive::Int(7),
            Primitive::Long(1 << 32),
            Primitive::Double(1.5),
            Primitive::Float(2.5),
            Primitive::Text(Text(b"hi")),
            Primitive::Bytes(&[8, 9]),
        ]
    );
    assert_eq!(map.get("m"), Some(Primitive::Text(Text(b"big"))));
    assert_eq!(map.get("n"), None);
    let Some(Primitive::Map(inner)) = map.get("l") else {
        panic!("it is a map");
    };
    let Some(Primitive::List(list)) = inner.get("x") else {
        panic!("it is a list");
    };
    let list: Vec<Primitive<'_>> = list.map(Result::unwrap).collect();
    assert_eq!(list, [Primitive::Byte(1), Primitive::Byte(2)]);
}

#[test]
fn a_stream_ends_with_its_bytes() {
    let stream = PrimitiveList::stream(&[1, 0, 2, 5]);
    let values: Vec<_> = stream.collect();
    assert_eq!(values, [Ok(Primitive::Bool(false)), Ok(Primitive::Byte(5))]);
    assert_eq!(PrimitiveList::stream(&[]).next(), None);
}

#[test]
fn nothing_is_an_empty_map_and_what_is_cut_off_an_error() {
    assert_eq!(PrimitiveMap::new(&[]).next(), None);
    assert_eq!(PrimitiveMap::new(&[0xff; 4]).next(), None, "-1: no map");
    let whole = all_types();
    for length in 1..whole.len() {
        let map = PrimitiveMap::new(&whole[..length]);
        assert_eq!(map.last(), Some(Err(Malformed)), "{length}");
    }
}

#[test]
fn only_so_many_are_within_each_other() {
    let nested = |depth: usize| {
        let mut bytes = [12, 0, 0, 0, 1].repeat(depth);
        bytes.push(0);
        PrimitiveList::stream(&bytes).next().unwrap().is_ok()
    };
    assert!(nested(DEPTH_MAX));
    assert!(!nested(DEPTH_MAX + 1));
}

/// As `java.io.DataOutput.writeUTF` has it.
fn java(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for unit in text.encode_utf16() {
        let [high, middle, low] = [unit >> 12, unit >> 6 & 0x3f, unit & 0x3f];
        let [high, middle, low] = [high, middle, low].map(|bits| u8::try_from(bits).unwrap());
        match unit {
            1..=0x7f => bytes.push(low | middle << 6),
            0 | 0x80..=0x7ff => bytes.extend([0xc0 | middle, 0x80 | low]),
            _ => bytes.extend([0xe0 | high, 0x80 | middle, 0x80 | low]),
        }
    }
    bytes
}

#[test]
fn half_a_character_is_none() {
    let text = Text(&[b'a', 0xed, 0xa0, 0x80, b'b']).read();
    assert!(text.starts_with('a') && text.ends_with('b'), "{text}");
    assert!(text.contains(char::REPLACEMENT_CHARACTER));
}

proptest! {
    #[test]
    fn texts_are_read_in_either_spelling(text: String) {
        let spelt = java(&text);
        prop_assert_eq!(Text(&spelt).read(), text.as_str());
        prop_assert_eq!(Text(text.as_bytes()).read(), text.as_str());
        prop_assert!(Text(&spelt) == *text.as_str());
    }

    #[test]
    fn any_bytes_are_read_to_an_end(bytes: Vec<u8>) {
        for value in PrimitiveList::stream(&bytes) {
            if let Ok(Primitive::Text(text)) = value {
                drop(text.read());
            }
        }
        prop_assert!(PrimitiveMap::new(&bytes).count() <= bytes.len());
    }
}

#[test]
fn values_within_others_count() {
    let bytes = all_types();
    let map = PrimitiveMap::new(&bytes);
    assert!(map.has_more_than(15));
    assert!(!map.has_more_than(16));
    assert!(!PrimitiveMap::new(&[]).has_more_than(0));
    // A list that says that it is long, and ends.
    let cut = [0, 0, 0, 1, 0, 1, b'x', 12, 0x7f, 0, 0, 0, 2, 1];
    assert!(!PrimitiveMap::new(&cut).has_more_than(3));
}
