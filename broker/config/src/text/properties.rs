//! Decodes and parses Java properties files. Errors and warnings never quote a value, because it may be a password.

use std::ops::Range;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};
use java_properties::{LineContent, PropertiesIter};
use replicamq_core::join_surrogates;

use super::{BOM, TextError, comments, decode_latin1, decode_text, text_lines, trim_text};

/// Of the lines that the detector examines. It is slow, because it tries every encoding.
const SAMPLE_BYTES_MAX: usize = 4 << 10;

/// One entry, with its escapes resolved.
#[derive(Debug, PartialEq, Eq)]
pub struct Property {
    pub name: String,
    pub value: String,
    /// The number of the entry's first line.
    pub line: usize,
}

/// Whether a value is enclosed in quotes, which Java takes for part of it.
pub fn is_quoted(value: &str) -> bool {
    let inner = trim_text(value).strip_prefix(['"', '\'', '“', '„', '‘']);
    inner.is_some_and(|inner| inner.ends_with(['"', '\'', '”', '“', '’']))
}

/// Decodes UTF-8, UTF-16 with a byte order mark, or else ISO 8859-1, which is what Java reads.
///
/// Returns the text, and a warning if the author may have meant another encoding. The detector only decides about the
/// warning: it takes some short ISO 8859-1 passwords for another code page, and decoding by its guess would change them.
pub fn decode_properties(bytes: &[u8]) -> Result<(String, Option<String>), TextError> {
    let has_bom = Encoding::for_bom(bytes).is_some();
    let (text, is_latin1) = match decode_text(bytes, comment_lines) {
        // Concatenated files have further byte order marks.
        Ok(text) => (text.replace(BOM, ""), false),
        Err(TextError::Undecodable { .. }) if !has_bom => {
            // The second pass finds NUL characters.
            let text = decode_latin1(bytes);
            (decode_text(text.as_bytes(), comment_lines)?, true)
        }
        Err(error) => return Err(error),
    };
    if has_bom || str::from_utf8(bytes).is_ok() {
        return Ok((text, None));
    }
    let doubt = if is_latin1 {
        other_encoding(non_ascii_lines(&text))
            .map(|(line, name)| format!("line {line} is read as ISO 8859-1, but may be {name}"))
    } else {
        let first = non_ascii_lines(&text).next();
        first.map(|(_, line)| format!("line {line} is read as UTF-8, but a comment is not UTF-8"))
    };
    let warning = doubt.map(|doubt| format!("{doubt}; save the whole file as UTF-8"));
    Ok((text, warning))
}

/// The lines whose meaning depends on the encoding, with their numbers.
fn non_ascii_lines(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let mut is_comment = comment_filter();
    let lines = text_lines(text).zip(1..);
    lines.filter(move |(line, _)| !is_comment(line) && !line.is_ascii())
}

/// The first of these numbered lines that is probably not ISO 8859-1, with the name of a more likely encoding.
fn other_encoding<'t>(
    lines: impl Iterator<Item = (&'t str, usize)>,
) -> Option<(usize, &'static str)> {
    let (mut sample, mut first) = (Vec::new(), None);
    let mut with_controls = None;
    for (line, number) in lines {
        let bytes = encoding_rs::mem::encode_latin1_lossy(line);
        if str::from_utf8(&bytes).is_ok() {
            return Some((number, UTF_8.name()));
        }
        // Windows-1252 has the euro sign and typographic quotes where ISO 8859-1 has control characters.
        if bytes.iter().any(|byte| (0x80..0xa0).contains(byte)) {
            with_controls.get_or_insert(number);
        }
        first.get_or_insert(number);
        let free = SAMPLE_BYTES_MAX - sample.len();
        sample.extend(bytes.iter().chain(b"\n").take(free));
    }
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(&sample, false);
    // A Western European domain makes the detector prefer Windows-1252, which avoids most false warnings.
    let guess = detector.guess(Some(b"de"), Utf8Detection::Deny);
    let line = if guess == WINDOWS_1252 {
        with_controls
    } else {
        first
    };
    Some((line?, guess.name()))
}

/// Tells for each line, in order, whether it is a comment. A line that continues an entry is not.
fn comment_filter() -> impl FnMut(&str) -> bool {
    let mut is_continued = false;
    move |line| {
        let is_comment = !is_continued && trim_text(line).starts_with(['#', '!']);
        let backslashes = line.len() - line.trim_end_matches('\\').len();
        is_continued = !is_comment && backslashes % 2 == 1;
        is_comment
    }
}

fn comment_lines(text: &str) -> Vec<Range<usize>> {
    comments::lines_where(text, comment_filter())
}

/// The entries in the order of the file, including those with a repeated name.
pub fn parse_properties(text: &str) -> Result<Vec<Property>, TextError> {
    let lines: Vec<&str> = text_lines(text).collect();
    let is_comment = |number: usize| {
        let line = lines.get(number.wrapping_sub(1));
        line.is_some_and(|line| trim_text(line).starts_with(['#', '!']))
    };
    // Unlike Java, the library drops an entry whose last line ends with a backslash and no line end.
    let text = join_surrogates(text) + "\n";
    let mut properties = Vec::new();
    for parsed in PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8) {
        match parsed.map_err(|error| error.line_number().unwrap_or(0)) {
            Ok(parsed) => {
                let line = parsed.line_number();
                if let LineContent::KVPair(name, value) = parsed.consume_content() {
                    properties.push(Property { name, value, line });
                }
            }
            // Unlike Java, the library decodes escapes in comments, such as the `\u` of `C:\users`.
            Err(line) if is_comment(line) => {}
            Err(line) => return Err(TextError::InvalidEscape { line }),
        }
    }
    Ok(properties)
}
