//! Files as editors save them: each gives the text of the clean file, or an error with the line.

use encoding_rs::{GBK, WINDOWS_1251, WINDOWS_1252};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;

fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(|c| u8::try_from(c).unwrap()).collect()
}

/// Each format's lines with a comment, and its lines with a value, with `@` in place of the text.
const FORMATS: [(Comments, &[&str], &[&str]); 3] = [
    (
        comments::toml,
        &["# @", "a = '#' # \"@", "a = [ # @\n]"],
        &["a = \"\\\" # @\"", "a = '''\n# @'''", "@ = 1 # c"],
    ),
    (
        comments::xml,
        &["<!--@-->", "<a b='-->'/><!-- <a>\n@ -->"],
        &["<a b='@'/>", "<![CDATA[<!-- @ -->]]>", "<!-- c -->@"],
    ),
    (comments::hash_lines, &["#@", " \t# @"], &["a:b # @", "@#"]),
];

#[test]
fn a_file_gives_its_text_or_the_first_undecodable_line_outside_comments() {
    let random = &mut StdRng::seed_from_u64(98);
    for _ in 0..1_000 {
        let (comments, harmless, harmful) = *FORMATS.choose(random).unwrap();
        let end = *["\n", "\r\n", "\r"].choose(random).unwrap();
        let (mut template, mut first_fault) = (String::new(), None);
        for _ in 0..random.random_range(1..6) {
            let is_value = random.random_ratio(1, 4);
            let line = if is_value { harmful } else { harmless };
            template += line.choose(random).unwrap();
            if is_value {
                first_fault.get_or_insert(template.lines().count());
            }
            template.push('\n');
        }
        let template = template.replace('\n', end);
        let clean = template.replace('@', ["ä", "队列", "😀"].choose(random).unwrap());
        let marked = format!("{BOM}{clean}");
        for bytes in [
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            format!("{BOM}{marked}").into_bytes(),
            marked.into_bytes(),
            clean.clone().into_bytes(),
        ] {
            assert_eq!(decode_text(&bytes, comments).unwrap(), clean);
        }
        let decoded = decode_text(&latin1(&template.replace('@', "ä")), comments);
        let expected = match first_fault {
            Some(line) => Err(format!("line {line} is not valid UTF-8")),
            None => Ok(template.replace('@', "\u{fffd}")),
        };
        assert_eq!(decoded.map_err(|it| it.to_string()), expected, "{template}");
    }
}

#[test]
fn utf16_without_a_byte_order_mark_is_named() {
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        for text in ["a = 1", "# c\na = 1", "ü = 1"] {
            let error = decode_properties(&utf16(text, order)).unwrap_err();
            assert!(error.to_string().contains("UTF-16 without"), "{error}");
        }
    }
}

/// The value of the last entry, and the warning.
fn last_value(bytes: &[u8]) -> (String, Option<String>) {
    let (text, warning) = decode_properties(bytes).unwrap();
    let last = parse_properties(&text).unwrap().pop().unwrap();
    (last.value, warning)
}

#[test]
fn short_passwords_in_latin1_and_utf8_keep_their_value() {
    let passwords =
        "Schlüssel größe pässword café mañana Ærø ação £100 §7x ¿qué? àèìòù þór ñ ß µ5k ½x";
    for password in passwords.split(' ') {
        let line = format!("shop={password}\n");
        assert_eq!(last_value(line.as_bytes()), (password.to_owned(), None));
        assert_eq!(last_value(&latin1(&line)).0, password);
    }
    assert_eq!(last_value(&latin1("jürgen=Schlüssel")).1, None);
}

#[test]
fn a_properties_file_that_may_be_misread_gets_a_warning() {
    let encoded = |encoding: &'static Encoding, text| encoding.encode(text).0.into_owned();
    for (bytes, value, doubt) in [
        (
            encoded(WINDOWS_1251, "# имя\nshop=пароль"),
            "ïàðîëü",
            "line 2 is read as ISO 8859-1, but may be windows-1251",
        ),
        (
            encoded(WINDOWS_1252, "a=größe\nshop=5€"),
            "5\u{80}",
            "line 2 is read as ISO 8859-1, but may be windows-1252",
        ),
        (
            b"a=\xe4\nshop=\xc3\xa4".to_vec(),
            "Ã¤",
            "line 2 is read as ISO 8859-1, but may be UTF-8",
        ),
        (
            b"# \xe4\nshop=\xc3\xa4".to_vec(),
            "ä",
            "line 2 is read as UTF-8, but a comment is not UTF-8",
        ),
    ] {
        let warning = format!("{doubt}; save the whole file as UTF-8");
        assert_eq!(last_value(&bytes), (value.to_owned(), Some(warning)));
    }
    let commented = encoded(GBK, "# 订单队列\n! 密码\nshop=x");
    assert_eq!(last_value(&commented), ("x".to_owned(), None));
}

#[test]
fn continued_lines_follow_java() {
    for (bytes, value) in [
        (&b"orders=shop,\\"[..], "shop,"),
        (b"orders=shop,\\\n", "shop,"),
        (b"orders=shop,\\\r", "shop,"),
        (b"# C:\\\norders=a\\\r\n  #\xe4", "a#ä"),
    ] {
        assert_eq!(last_value(bytes).0, value);
    }
}
