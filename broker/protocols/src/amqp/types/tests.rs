//! Encoding and decoding of AMQP values.

use bytes::BytesMut;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn encoded(write: impl FnOnce(&mut Writer<'_>)) -> BytesMut {
    let mut out = BytesMut::new();
    write(&mut Writer::new(&mut out));
    out
}

fn check(bytes: &[u8]) -> Result<(), DecodeError> {
    Reader::new(bytes).value()?.validate()
}

#[test]
fn reads_the_book_example_of_the_specification() {
    let bytes = b"\x00\xa3\x11example:book:list\xc0\x40\x03\xa1\x15AMQP for & by Dummies\
        \xe0\x25\x02\xa1\x0eRob J. Godfrey\x13Rafael H. Schloming\x40";
    let Ok(Value::Described(book)) = Reader::new(bytes).value() else {
        panic!("not described");
    };
    assert_eq!(book.descriptor, Descriptor::Symbol("example:book:list"));
    let mut fields = book.fields().unwrap();
    assert_eq!(fields.field(), Ok(Value::String("AMQP for & by Dummies")));
    let Ok(Value::Array(authors)) = fields.field() else {
        panic!("no array");
    };
    let authors: Vec<_> = authors.map(|it| it.unwrap().text().unwrap()).collect();
    assert_eq!(authors, ["Rob J. Godfrey", "Rafael H. Schloming"]);
    assert_eq!([fields.field(), fields.field()], [Ok(Value::Null); 2]);
    assert_eq!(check(bytes), Ok(()));
}

#[test]
fn composites_drop_trailing_nulls_and_use_short_forms() {
    let bytes = encoded(|it| {
        it.composite(0x24, |_| {}).composite(0x15, |fields| {
            fields.null().uint(0).uint(7).null().null();
        });
    });
    let expected = b"\x00\x53\x24\x45\x00\x53\x15\xc0\x05\x03\x40\x43\x52\x07";
    assert_eq!(bytes.as_ref(), expected);
}

#[test]
fn declared_sizes_and_counts_are_not_trusted() {
    assert_eq!(
        check(b"\xb0\xff\xff\xff\xffab"),
        Err(DecodeError::Truncated)
    );
    let wrong: [&[u8]; 6] = [
        b"\xd0\x00\x00\x00\x05\xff\xff\xff\xff\x40",
        b"\xf0\x00\x00\x00\x05\xff\xff\xff\xff\x40",
        b"\xc1\x02\x01\x40",
        b"\xc0\x03\x01\x40\x40",
        b"\xa1\x01\xff",
        b"\x56\x02",
    ];
    for bytes in wrong {
        assert!(
            matches!(check(bytes), Err(DecodeError::Invalid(_))),
            "{bytes:x?}"
        );
    }
    assert_eq!(check(b"\xc0\x03\x02\x50\x01"), Err(DecodeError::Truncated));
}

#[test]
fn nesting_is_limited() {
    let nested = |levels| {
        (0..levels).fold(BytesMut::from(&[code::NULL][..]), |inner, _| {
            encoded(|it| _ = it.list(|list| _ = list.raw(&inner)))
        })
    };
    assert_eq!(check(&nested(DEPTH_MAX)), Ok(()));
    assert_eq!(check(&nested(DEPTH_MAX + 1)), Err(DecodeError::TooDeep));
    assert_eq!(check(&vec![0; 1 << 20]), Err(DecodeError::TooDeep));
    assert_eq!(
        check(&b"\x00\x44".repeat(1 << 18)),
        Err(DecodeError::TooDeep)
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(29), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn values_survive_a_round_trip(number: i64, shift in 0..64u32, text in ".{0,200}", letter: char) {
        let long = number >> shift;
        let (ulong, int) = (long.cast_unsigned(), i32::try_from(long >> 32).unwrap());
        let bytes = encoded(|it| _ = it.list(|list| {
            list.long(long).ulong(ulong).int(int).uint(int.cast_unsigned()).char(letter);
            list.string(&text).binary(text.as_bytes()).timestamp(long).null();
        }));
        let Ok(Value::List(items)) = Reader::new(&bytes).value() else { panic!("no list") };
        let expected = vec![
            Value::Long(long), Value::ULong(ulong), Value::Int(int), Value::UInt(int.cast_unsigned()),
            Value::Char(letter), Value::String(&text), Value::Binary(text.as_bytes()),
            Value::Timestamp(long), Value::Null,
        ];
        prop_assert_eq!(items.collect::<Result<Vec<_>, _>>(), Ok(expected));
        prop_assert_eq!(Reader::new(&bytes).skip(), Ok(bytes.as_ref()));
    }

    #[test]
    fn skipping_and_reading_agree(bytes in prop::collection::vec(
        prop_oneof![0..6u8, 0x40..0x57u8, Just(0xc0), Just(0xc1), Just(0xe0), any::<u8>()], 0..40)
    ) {
        let (mut reader, mut skipper) = (Reader::new(&bytes), Reader::new(&bytes));
        if reader.value().and_then(Value::validate).is_ok() {
            prop_assert!(skipper.skip().is_ok());
            prop_assert_eq!(reader.rest(), skipper.rest());
        }
    }
}
