//! Finds the comments of each file format, so that the reader can ignore undecodable bytes in them.

use std::ops::Range;

use quick_xml::Reader;
use quick_xml::events::Event;
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use super::trim_text;

/// Returns the byte ranges of the comments in a text, in ascending order.
pub type Comments = fn(&str) -> Vec<Range<usize>>;

/// For a format without comments, such as JSON or a password file.
pub fn none(_: &str) -> Vec<Range<usize>> {
    Vec::new()
}

/// The lines that start with `#`.
pub fn hash_lines(text: &str) -> Vec<Range<usize>> {
    lines_where(text, |line| trim_text(line).starts_with('#'))
}

/// The lines that `is_comment` accepts. It is called for each line in order, without the line end.
pub fn lines_where(text: &str, mut is_comment: impl FnMut(&str) -> bool) -> Vec<Range<usize>> {
    let range = |line: &str| {
        let start = line.as_ptr().addr() - text.as_ptr().addr();
        start..start + line.len()
    };
    let lines = super::text_lines(text);
    lines.filter(|line| is_comment(line)).map(range).collect()
}

pub fn toml(text: &str) -> Vec<Range<usize>> {
    let tokens = Source::new(text).lex();
    tokens
        .filter(|token| token.kind() == TokenKind::Comment)
        .map(|token| token.span().start()..token.span().end())
        .collect()
}

/// Comments after a syntax error are not found.
pub(super) fn xml(text: &str) -> Vec<Range<usize>> {
    let mut reader = Reader::from_str(text);
    let offset = |position| usize::try_from(position).unwrap_or(usize::MAX);
    let mut comments = Vec::new();
    loop {
        let start = offset(reader.buffer_position());
        match reader.read_event() {
            Ok(Event::Comment(_)) => comments.push(start..offset(reader.buffer_position())),
            Ok(Event::Eof) | Err(_) => return comments,
            Ok(_) => {}
        }
    }
}
