//! Escapes text for XML 1.0. quick-xml's function would pass on the characters that XML forbids.

use std::fmt;

/// The production `Char` of XML 1.0.
pub fn is_xml_char(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

/// Displays a text so that an XML parser reads it back unchanged. Characters that XML forbids become U+FFFD.
#[derive(Debug, Clone, Copy)]
pub struct Escaped<'a> {
    text: &'a str,
    /// The delimiter of an attribute's value.
    quote: Option<char>,
}

impl<'a> Escaped<'a> {
    /// For the content of an element.
    pub fn content(text: &'a str) -> Self {
        Self { text, quote: None }
    }

    /// For the value of an attribute, which the caller encloses in `quote`.
    pub fn attribute(text: &'a str, quote: char) -> Self {
        let quote = Some(quote);
        Self { text, quote }
    }

    pub fn append_to(self, out: &mut String) {
        fmt::Write::write_fmt(out, format_args!("{self}")).expect("a string grows");
    }
}

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut written = 0;
        for (at, character) in self.text.char_indices() {
            let replacement = match (character, self.quote) {
                ('&', _) => "&amp;",
                ('<', _) => "&lt;",
                ('>', _) => "&gt;",
                ('"', Some('"')) => "&quot;",
                ('\'', Some('\'')) => "&apos;",
                // A parser normalizes line ends, and turns white space in an attribute into spaces.
                ('\r', _) => "&#13;",
                ('\t', Some(_)) => "&#9;",
                ('\n', Some(_)) => "&#10;",
                _ if is_xml_char(character) => continue,
                _ => "\u{fffd}",
            };
            f.write_str(&self.text[written..at])?;
            f.write_str(replacement)?;
            written = at + character.len_utf8();
        }
        f.write_str(&self.text[written..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attribute_also_escapes_its_quote_and_white_space() {
        let text = "<ä&>\r\0\u{ffff}\"'\t\n";
        for (escaped, end) in [
            (Escaped::content(text), "\"'\t\n"),
            (Escaped::attribute(text, '"'), "&quot;'&#9;&#10;"),
            (Escaped::attribute(text, '\''), "\"&apos;&#9;&#10;"),
        ] {
            let expected = format!("&lt;ä&amp;&gt;&#13;\u{fffd}\u{fffd}{end}");
            assert_eq!(escaped.to_string(), expected);
        }
    }
}
