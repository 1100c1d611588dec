//! Escapes text for HTML, and shows the characters that would hide or reorder it.

use std::fmt::{self, Write};

use askama::filters::{Escaper, Html};

/// The escaper of all templates; see `askama.toml`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Visible;

impl Escaper for Visible {
    fn write_escaped_str<W: Write>(&self, mut out: W, text: &str) -> fmt::Result {
        if text.contains(is_invisible) {
            Html.write_escaped_str(&mut out, &reveal(text, &[]))
        } else {
            Html.write_escaped_str(&mut out, text)
        }
    }
}

/// HTML in which the parts between backticks are code.
pub(super) fn with_code(text: &str) -> String {
    let (mut html, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('`')
        && let Some((code, after)) = after.split_once('`')
    {
        html.extend([&*escaped(before), "<code>", &*escaped(code), "</code>"]);
        rest = after;
    }
    html + &escaped(rest)
}

/// HTML that lets a name wrap after its separators. Browsers split a word only if it fills a line alone.
pub(super) fn breakable(name: &str) -> String {
    let words: Vec<_> = name
        .split_inclusive(['.', '/', '_', ':', ','])
        .map(escaped)
        .collect();
    words.join("<wbr>")
}

fn escaped(text: &str) -> String {
    let mut html = String::new();
    Visible
        .write_escaped_str(&mut html, text)
        .expect("a string grows");
    html
}

/// Prepares a message body, whose line ends and tabs are kept.
pub(super) fn multiline(text: &str) -> String {
    reveal(&text.replace("\r\n", "\n"), &['\n', '\t'])
}

/// The first `chars_max` characters, with an ellipsis if there are more.
pub(super) fn shortened(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Turns an error message, which starts in lower case, into a sentence.
pub(super) fn sentence(message: &str) -> String {
    let mut text = message.to_owned();
    // The first word may be a name or a key, whose case matters.
    let starters = "a all an every invalid it its no none not nothing one only some that the there this too unknown wrong";
    let first = message.split(' ').next().unwrap_or_default();
    if starters.split(' ').any(|word| word == first) {
        text[..1].make_ascii_uppercase();
    }
    if text.ends_with(char::is_alphanumeric) {
        text.push('.');
    }
    text
}

fn reveal(text: &str, kept: &[char]) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if is_invisible(c) && !kept.contains(&c) {
            write!(shown, "‹U+{:04X}›", u32::from(c)).expect("a string grows");
        } else {
            shown.push(c);
        }
    }
    shown
}

/// The joiners U+200C and U+200D are not listed, because emoji and several scripts need them.
fn is_invisible(c: char) -> bool {
    let is_zero_width = matches!(c, '\u{ad}' | '\u{200b}' | '\u{2060}' | '\u{feff}');
    let is_mark = matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}');
    let is_layout = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    c.is_control() || is_zero_width || is_mark || is_layout
}
