//! What a command prints.
//!
//! Results go to stdout and remarks to stderr. A reader that went away (`| head`)
//! ends the command quietly: the first failed write to stdout is an error that
//! [`is_closed`] recognises.
//!
//! Lines and remarks may contain text from clients, so their control characters are always escaped.

mod escape;

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::net::{IpAddr, SocketAddr};
use std::sync::LazyLock;

use bytesize::ByteSize;
use comfy_table::{CellAlignment, Table, presets};

pub use escape::{escape, escape_where, is_unsafe};

/// Writes one line to stdout. Control characters are escaped, including line breaks.
pub fn line(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(escape(text).as_bytes())?;
    out.write_all(b"\n")
}

/// Writes the lines of an answer to stdout.
pub fn print(lines: &[String]) -> anyhow::Result<()> {
    lines
        .iter()
        .try_for_each(|text| line(text))
        .map_err(Output)?;
    Ok(())
}

/// Writes bytes to stdout as they are, with nothing after them.
pub fn raw(bytes: &[u8]) -> io::Result<()> {
    io::stdout().lock().write_all(bytes)
}

/// Writes a message body and a newline to stdout. A pipe or file gets the exact bytes; a terminal gets them escaped.
pub(crate) fn raw_line(bytes: &[u8]) -> io::Result<()> {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(stdout_is_watched);
    let mut out = io::stdout().lock();
    if *IS_TERMINAL {
        out.write_all(escape::escape_body(bytes).as_bytes())?;
    } else {
        out.write_all(bytes)?;
    }
    out.write_all(b"\n")
}

/// Hands everything written so far to whoever reads.
pub fn flush() -> io::Result<()> {
    io::stdout().lock().flush()
}

/// Writes one line to stderr. A closed stderr leaves nowhere to complain.
pub fn remark(text: &str) {
    let mut err = io::stderr().lock();
    let written = err
        .write_all(escape(text).as_bytes())
        .and_then(|()| err.write_all(b"\n"));
    drop(written);
}

/// Whether somebody is likely to watch stdout.
pub(crate) fn stdout_is_watched() -> bool {
    io::stdout().is_terminal()
}

/// Clears the terminal and begins at its top.
pub fn clear() -> io::Result<()> {
    io::stdout().lock().write_all(b"\x1b[2J\x1b[H")
}

/// Whether somebody is likely to watch stderr.
pub fn watched() -> bool {
    io::stderr().is_terminal()
}

/// Whether a command ended because its reader closed stdout.
pub fn is_closed(error: &anyhow::Error) -> bool {
    output(error).is_some_and(|Output(cause)| cause.kind() == ErrorKind::BrokenPipe)
}

/// Whether a command could not print what it had.
pub(crate) fn is_output(error: &anyhow::Error) -> bool {
    output(error).is_some()
}

fn output(error: &anyhow::Error) -> Option<&Output> {
    error.chain().find_map(|cause| cause.downcast_ref())
}

/// A failed write to stdout; told apart from a broken connection to a broker.
#[derive(Debug, thiserror::Error)]
#[error("write to stdout")]
pub struct Output(#[source] pub io::Error);

/// Formats a table with two spaces between columns and none at the end of a line. Columns of numbers are aligned right,
/// all others left. Widths are measured in terminal columns, after escaping; a cell wider than 65,535 columns wraps.
pub fn table(headings: &[&str], rows: &[Vec<String>]) -> Vec<String> {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(headings);
    for row in rows {
        table.add_row(row.iter().map(|cell| escape(cell)));
    }
    let is_number = |cell: &String| {
        let is_address = cell.parse::<IpAddr>().is_ok() || cell.parse::<SocketAddr>().is_ok();
        cell.starts_with(|c: char| c.is_ascii_digit()) && !is_address || cell == "-"
    };
    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, 2));
        if rows.iter().filter_map(|row| row.get(index)).all(is_number) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    let lines = table.lines();
    lines.map(|line| line.trim_end().to_owned()).collect()
}

/// A number of bytes for people: `17 B`, `1.5 MiB`.
pub fn bytes(count: u64) -> String {
    ByteSize(count).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_stand_to_the_right_and_names_to_the_left() {
        let rows = [["a", "1"], ["名字", "1000"]].map(|row| row.map(str::to_owned).to_vec());
        let lines = table(&["NAME", "DEPTH"], &rows);
        assert_eq!(lines, ["NAME  DEPTH", "a         1", "名字   1000"]);
        assert_eq!(table(&["NAME", "DEPTH"], &[]), ["NAME  DEPTH"]);
    }

    #[test]
    fn widths_are_measured_in_terminal_columns() {
        let names = ["订单队列", "e\u{301}", "📦", "abc"];
        let rows = names.map(|name| vec![name.to_owned(), "x".to_owned()]);
        assert_eq!(
            table(&["NAME", "STATE"], &rows),
            [
                "NAME      STATE",
                "订单队列  x",
                "e\u{301}         x",
                "📦        x",
                "abc       x"
            ]
        );
    }

    #[test]
    fn columns_are_as_wide_as_their_escaped_cells() {
        let rows = [vec!["a\nb\x1b".to_owned(), "1".to_owned()]];
        assert_eq!(
            table(&["NAME", "N"], &rows),
            ["NAME        N", r"a\nb\u001b  1"]
        );
    }

    #[test]
    fn bytes_are_shown_with_one_decimal() {
        let shown = [0, 1023, 1024, 1536, 2047, 5 << 30, 3 << 40].map(bytes);
        assert_eq!(
            shown,
            [
                "0 B", "1023 B", "1.0 KiB", "1.5 KiB", "2.0 KiB", "5.0 GiB", "3.0 TiB"
            ]
        );
    }

    #[test]
    fn only_our_own_closed_pipe_ends_a_command_quietly() {
        let pipe = || io::Error::from(ErrorKind::BrokenPipe);
        assert!(is_closed(
            &anyhow::Error::new(Output(pipe())).context("print")
        ));
        assert!(!is_closed(
            &anyhow::Error::new(pipe()).context("send a frame")
        ));
    }
}
