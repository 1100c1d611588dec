//! Entry points for fuzzers. Each takes any bytes, and panics if a property is violated.

use quick_xml::Reader;
use quick_xml::events::Event;
use serde_json::Value;

use super::headers;
use super::jolokia::name::ObjectName;
use super::jolokia::path;
use super::jolokia::request::{Options, Request};
use super::xml::{AJAX_ROOT, Document};
use crate::body::check_json;

/// Reads the input as an object name, as a path, and as both forms of a request.
pub fn jolokia(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(name) = ObjectName::parse(&text) {
        assert_eq!(ObjectName::parse(&name.to_string()).as_ref(), Ok(&name));
        let sorted = ObjectName::parse(&name.canonical()).expect("a canonical name is valid");
        assert_eq!(sorted.canonical(), name.canonical());
        assert!(name.is_pattern() || name.matches(&sorted));
    }
    if text.len() < 1_000 {
        let built = ObjectName::new("domain").with("key", &text);
        assert_eq!(ObjectName::parse(&built.to_string()).as_ref(), Ok(&built));
        assert!(!built.is_pattern());
    }
    let segments = path::split(&text);
    assert_eq!(path::split(&path::join(&segments)), segments);
    let options = Options::default();
    let json = serde_json::from_slice(data).unwrap_or_default();
    let requests = [
        Request::of_path(&text, &options),
        Request::of_json(&json, &options),
    ];
    for request in requests.into_iter().flatten() {
        let again = Request::of_json(&request.echo(), &options).expect("an echo is a request");
        assert_eq!(again.echo()["type"], request.echo()["type"]);
    }
    let (written, count) = (json.to_string(), containers(&json));
    assert!(check_json(data, data.len()).is_ok() && check_json(written.as_bytes(), count).is_ok());
    assert!(count == 0 || check_json(written.as_bytes(), count - 1).is_err());
    assert!(check_json(Value::from(&*text).to_string().as_bytes(), 0).is_ok());
    drop(path::select(json, &segments));
}

fn containers(json: &Value) -> usize {
    match json {
        Value::Array(values) => 1 + values.iter().map(containers).sum::<usize>(),
        Value::Object(entries) => 1 + entries.values().map(containers).sum::<usize>(),
        _ => 0,
    }
}

/// Uses the input as the body of an Ajax response, and as a property of a REST response.
pub fn http_message(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let mut document = Document::new(AJAX_ROOT);
    document.open("response", &[("id", &text)]);
    document.body(&text);
    document.close("response");
    let document = document.finish();
    assert!(!document.contains(|one| one < ' ' && !matches!(one, '\t' | '\n')));
    let (mut reader, mut depth, mut outer) = (Reader::from_str(&document), 0, 0);
    loop {
        match reader.read_event().expect("the document is well-formed") {
            Event::Start(_) => (depth, outer) = (depth + 1, outer + usize::from(depth < 2)),
            Event::Empty(_) => assert!(depth >= 2),
            Event::End(_) => depth -= 1,
            Event::Text(_) | Event::GeneralRef(_) => {}
            Event::Eof => break,
            other => panic!("the document contains {other:?}"),
        }
    }
    assert_eq!((depth, outer), (0, 2), "the body has left its element");
    let (name, value) = text.split_once('=').unwrap_or((&text, ""));
    if let Some((name, value)) = headers::property(name, value) {
        assert!(!name.as_str().starts_with("content-") && name != "set-cookie");
        assert!(!value.as_bytes().iter().any(u8::is_ascii_control));
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::super::jolokia::name::glob;
    use super::*;

    const CASES: u64 = 5_000;

    fn text(random: &mut StdRng, pieces: &[&str], length: usize) -> String {
        let count = random.random_range(0..=length);
        (0..count)
            .map(|_| *pieces.choose(random).unwrap())
            .collect()
    }

    fn for_seeds(test: impl Fn(&mut StdRng)) {
        (0..CASES).for_each(|seed| test(&mut StdRng::seed_from_u64(seed)));
    }

    #[test]
    fn the_corpora_pass() {
        replicamq_fuzzing::replay("jolokia", jolokia);
        replicamq_fuzzing::replay("http_message", http_message);
    }

    #[test]
    fn names_and_paths_survive_a_round_trip() {
        let pieces = [
            "a=b", "k=", ",c=d", ",", "*", "?", "\"", "\\", "é", "!", "/", ":", "\n", "%2f",
        ];
        for_seeds(|random| {
            let start = ["d:", "read/d:", "exec/d:a=b/", ""].choose(random).unwrap();
            jolokia(format!("{start}{}", text(random, &pieces, 7)).as_bytes());
        });
    }

    #[test]
    fn any_segments_can_be_escaped() {
        for_seeds(|random| {
            let segments = [(); 3].map(|()| text(random, &["!", "/", "a"], 4) + "/");
            assert_eq!(path::split(&path::join(&segments)), segments);
        });
    }

    #[test]
    fn globs_agree_with_their_definition() {
        fn defined(pattern: &[char], text: &[char]) -> bool {
            match (pattern, text) {
                (['*', rest @ ..], _) => (0..=text.len()).any(|skip| defined(rest, &text[skip..])),
                ([wanted, rest @ ..], [found, others @ ..]) => {
                    [*found, '?'].contains(wanted) && defined(rest, others)
                }
                _ => pattern.is_empty() && text.is_empty(),
            }
        }
        for_seeds(|random| {
            let (pattern, name) = (
                text(random, &["a", "é", "*", "?"], 6),
                text(random, &["a", "é"], 7),
            );
            let [left, right] = [&pattern, &name].map(|text| text.chars().collect::<Vec<_>>());
            assert_eq!(
                glob(&pattern, &name),
                defined(&left, &right),
                "{pattern} {name}"
            );
        });
    }

    #[test]
    fn no_body_leaves_its_element() {
        let pieces = [
            "<a>",
            "</a>",
            "<a/>",
            "</response>",
            "<response>",
            "<!--",
            "-->",
            "<![CDATA[",
            "]]>",
            "&amp;",
            "&",
            "&#0;",
            "\0",
            "<?p?>",
            "<a b='<'>",
            "<!DOCTYPE a>",
            "x",
            "\r",
            "Set-Cookie=",
            "<",
            ">",
        ];
        for_seeds(|random| http_message(text(random, &pieces, 6).as_bytes()));
    }
}
