//! The broker's log: lines on stderr, for journald, docker or a terminal.

use std::io::{self, Write};

use anyhow::{Context, anyhow};
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

use replicamq_config::LogFormat;
use replicamq_tools::terminal;

/// Changes the filter of the running logger.
pub(crate) struct Filter(reload::Handle<EnvFilter, Registry>);

impl Filter {
    pub(crate) fn replace(&self, filter: &str) {
        let filter = parse(filter).map_err(anyhow::Error::from);
        if let Err(error) = filter.and_then(|filter| Ok(self.0.reload(filter)?)) {
            tracing::error!("cannot change the log filter: {error}");
        }
    }
}

/// Audit lines and the generated passwords are logged at every level except `off`, unless the filter names them.
/// The HTTP client and the WebSocket library are silent, because their traces contain tokens.
fn parse(filter: &str) -> Result<EnvFilter, ParseError> {
    if filter
        .split(',')
        .any(|word| word.eq_ignore_ascii_case("off"))
    {
        return EnvFilter::try_new(filter);
    }
    EnvFilter::try_new(format!(
        "audit=info,console_password=warn,ureq=off,tungstenite=off,{filter}"
    ))
}

/// Starts logging; once in a process. The filter was checked with the configuration.
pub(crate) fn start(filter: &str, format: LogFormat) -> anyhow::Result<Filter> {
    let filter = parse(filter).context("read the log filter")?;
    let has_color = terminal::watched();
    let (filter, handle) = reload::Layer::new(filter);
    let registry = Registry::default().with(filter);
    let lines = fmt::layer()
        .with_writer(move || Escaping { has_color })
        // They would go to stderr, too, and panic where that cannot be written.
        .log_internal_errors(false)
        .with_ansi(has_color);
    let started = match format {
        LogFormat::Text => registry.with(lines).try_init(),
        LogFormat::Json => registry.with(lines.json().flatten_event(true)).try_init(),
    };
    started.map_err(|error| anyhow!("start logging: {error}"))?;
    Ok(Filter(handle))
}

/// Writes to stderr, and keeps each event on one line whatever text of clients it contains.
struct Escaping {
    /// The formatter itself writes color codes.
    has_color: bool,
}

impl Write for Escaping {
    /// The formatter passes each event in one call.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let is_escaped = |c| terminal::is_unsafe(c) && !(self.has_color && c == '\x1b');
        let line = terminal::escape_where(text.trim_end_matches('\n'), is_escaped);
        io::stderr().write_all(format!("{line}\n").as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}
