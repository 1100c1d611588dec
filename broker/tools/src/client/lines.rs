//! Splits the input of `send --stdin-lines` into message bodies, without line ends and the file's byte order mark.

use anyhow::{Context, ensure};
use bytes::Bytes;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};

use crate::terminal;
use replicamq_config::{BOM, has_utf16_bom};

pub(super) struct Lines<R> {
    reader: BufReader<R>,
    /// The part of the next line that has been read.
    line: Vec<u8>,
    line_bytes_max: u64,
    /// Lines read so far.
    count: u64,
    /// The problems that have been reported.
    warned: Vec<&'static str>,
}

impl<R: AsyncRead + Unpin> Lines<R> {
    pub(super) fn new(input: R, line_bytes_max: u64) -> Self {
        Self {
            reader: BufReader::new(input),
            line: Vec::new(),
            line_bytes_max,
            count: 0,
            warned: Vec::new(),
        }
    }

    /// The next line, or `None` at the end of the input. Cancellation safe.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Bytes>> {
        let limit = self.line_bytes_max;
        let left = (limit + 1).saturating_sub(self.line.len() as u64);
        let mut reader = (&mut self.reader).take(left);
        let read = reader.read_until(b'\n', &mut self.line).await;
        read.context("read stdin")?;
        let mut line = std::mem::take(&mut self.line);
        ensure!(
            line.ends_with(b"\n") || line.len() as u64 <= limit,
            "a line of stdin exceeds the maximum message size of {limit} bytes"
        );
        self.count += 1;
        if self.count == 1 {
            ensure!(
                !has_utf16_bom(&line),
                "stdin is encoded as UTF-16: save it as UTF-8, or convert it with `iconv -f UTF-16 -t UTF-8`"
            );
            if line.starts_with(BOM.as_bytes()) {
                line.drain(..BOM.len());
            }
        }
        if line.is_empty() {
            return Ok(None);
        }
        line.pop_if(|last| *last == b'\n');
        line.pop_if(|last| *last == b'\r');
        self.warn_once(&line);
        Ok(Some(line.into()))
    }

    /// Points out the first line of each kind that is probably not meant as it is. It is sent all the same.
    fn warn_once(&mut self, line: &[u8]) {
        let problem = if line.trim_ascii().is_empty() {
            "is blank; each blank line is sent as a message"
        } else if line.contains(&0) {
            "contains a NUL character; if stdin is UTF-16, convert it to UTF-8"
        } else if str::from_utf8(line).is_err() {
            "is not valid UTF-8; such lines are sent as bytes messages, not as text"
        } else if line.contains(&b'\r') {
            "contains a carriage return; only LF and CRLF separate messages"
        } else {
            return;
        };
        if !self.warned.contains(&problem) {
            self.warned.push(problem);
            terminal::remark(&format!("warning: line {} of stdin {problem}", self.count));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn split(input: &[u8]) -> anyhow::Result<Vec<Bytes>> {
        let (mut lines, mut bodies) = (Lines::new(input, 8), Vec::new());
        while let Some(body) = lines.next().await? {
            bodies.push(body);
        }
        Ok(bodies)
    }

    #[tokio::test]
    async fn only_line_ends_and_the_first_byte_order_mark_are_removed() {
        let bodies = split("\u{feff}a \r\n\n\u{feff}b\rc\n12345678".as_bytes()).await;
        assert_eq!(bodies.unwrap(), ["a ", "", "\u{feff}b\rc", "12345678"]);
        assert_eq!(split(b"\xe9\n").await.unwrap(), [&b"\xe9"[..]]);
        assert!(split(BOM.as_bytes()).await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn utf16_and_overlong_lines_are_rejected() {
        let error = split(b"\xff\xfea\0\n\0").await.unwrap_err();
        assert!(error.to_string().contains("save it as UTF-8"), "{error}");
        let error = split(b"123456789\n").await.unwrap_err();
        assert!(error.to_string().contains("size of 8 bytes"), "{error}");
    }
}
