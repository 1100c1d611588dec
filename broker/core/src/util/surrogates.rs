//! Java properties files write a character above U+FFFF as two `\u` escapes, which the `java_properties` crate rejects.

const ESCAPE_BYTES: usize = r"\uXXXX".len();

/// Replaces each escaped surrogate pair with its character, and leaves all other text as it is.
pub fn join_surrogates(mut text: &str) -> String {
    let mut joined = String::with_capacity(text.len());
    while let Some(first) = text.chars().next() {
        if let Some(character) = leading_pair(text) {
            joined.push(character);
            text = &text[2 * ESCAPE_BYTES..];
        } else if let Some(rest) = text.strip_prefix(r"\\") {
            joined.push_str(r"\\");
            text = rest;
        } else {
            joined.push(first);
            text = &text[first.len_utf8()..];
        }
    }
    joined
}

fn leading_pair(text: &str) -> Option<char> {
    let unit = |at: usize| {
        let digits = text.get(at..at + ESCAPE_BYTES)?.strip_prefix(r"\u")?;
        u16::from_str_radix(digits, 16).ok()
    };
    let decoded = char::decode_utf16([unit(0)?, unit(ESCAPE_BYTES)?]).next()?;
    decoded.ok().filter(|it| it.len_utf16() == 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_pairs_are_joined() {
        assert_eq!(join_surrogates(r"ä=\\\ud83d\uDE00!"), r"ä=\\😀!");
        for text in [
            r"\u0041\u0042",
            r"\\ud83d\ude00",
            r"\ude00\ud83d",
            r"\ud83d\u0041",
            r"\ud83d\ude0€",
            r"\ud83d\",
        ] {
            assert_eq!(join_surrogates(text), text);
        }
    }
}
