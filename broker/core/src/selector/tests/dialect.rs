//! Where ActiveMQ's dialect differs from SQL's.

use super::{F, Selector, StringNumbers, T, U, Value, check, evaluate};
use crate::Compatibility;

const HEADERS: [(&str, Value<'static>); 4] = [
    ("n", Value::Long(2)),
    ("s", Value::Str("10")),
    ("t", Value::Str("9")),
    ("b", Value::Bool(false)),
];

fn in_activemq(text: &str, headers: &[(&str, Value<'_>)]) -> Option<bool> {
    let parsed = Selector::parse_in(text, StringNumbers::Keep, Compatibility::ActiveMq);
    evaluate(&parsed.unwrap().unwrap(), headers)
}

#[test]
fn the_dialects_differ_as_documented() {
    for (text, native, activemq) in [
        ("NOT n = 1", T, F),
        ("NOT (n = 1)", T, T),
        ("NOT b AND NOT NOT n = 2", T, F),
        ("NOT s LIKE 'x'", T, F),
        ("s <> 1", F, T),
        ("n NOT LIKE 'x'", F, T),
        ("n NOT IN ('x')", F, U),
        ("s < t", F, T),
        ("s + t = '109'", U, T),
        ("s + n + b = '102false'", U, T),
        ("s + missing = '10'", U, U),
        ("n + n = 4", T, T),
        ("n + s = 12", U, U),
    ] {
        check(text, &HEADERS, native);
        assert_eq!(in_activemq(text, &HEADERS), activemq, "{text}");
    }
}

#[test]
fn concatenation_takes_literals_and_is_bounded() {
    assert_eq!(in_activemq("'a' + (s + '-') + t LIKE 'a10-_'", &HEADERS), T);
    let long = "x".repeat(40_000);
    assert_eq!(in_activemq("s + s IS NULL", &[("s", Value::Str(&long))]), T);
}
