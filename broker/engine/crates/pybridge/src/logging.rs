//! Logging to standard error as text or JSON, including panics.

use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::sync::Once;

use serde::{Deserialize, Serialize};
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriter};
use tracing_subscriber::EnvFilter;

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogConfig {
    /// `error`, `warn`, `info`, `debug` or `trace`.
    pub level: String,
    /// `text` or `json`.
    pub format: String,
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig { level: "info".into(), format: "text".into() }
    }
}

impl LogConfig {
    /// Returns the name of an invalid setting and an error message.
    pub fn check(&self) -> Result<(), (&'static str, String)> {
        if !["error", "warn", "info", "debug", "trace"].contains(&self.level.as_str()) {
            return Err(("log_level", format!("log_level: unknown level '{}'", self.level)));
        }
        if !["text", "json"].contains(&self.format.as_str()) {
            return Err(("log_format", format!("log_format: unknown format '{}'", self.format)));
        }
        Ok(())
    }
}

/// Initializes logging. The first engine in a process determines the configuration.
pub fn start(config: &LogConfig) {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let filter = EnvFilter::new(&config.level);
        let writer = match is_journal() {
            true => BoxMakeWriter::new(Journal),
            false => BoxMakeWriter::new(io::stderr),
        };
        let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(writer);
        // A test process may already have a subscriber, which then stays in place.
        let _ = if config.format == "json" {
            builder.json().flatten_event(true).try_init()
        } else {
            builder.with_ansi(false).try_init()
        };
        log_panics();
    });
}

/// Returns whether standard error goes to journald; see JOURNAL_STREAM in systemd.exec(5).
fn is_journal() -> bool {
    let stderr = std::fs::metadata("/proc/self/fd/2");
    let stderr = stderr.map(|file| format!("{}:{}", file.dev(), file.ino()));
    let journal = std::env::var("JOURNAL_STREAM");
    matches!((stderr, journal), (Ok(stderr), Ok(journal)) if stderr == journal)
}

/// Prefixes each line with its journald priority; see sd-daemon(3).
struct Journal;

struct PriorityWriter(u8);

impl<'a> MakeWriter<'a> for Journal {
    type Writer = PriorityWriter;

    fn make_writer(&'a self) -> PriorityWriter {
        PriorityWriter(6)
    }

    fn make_writer_for(&'a self, metadata: &Metadata<'_>) -> PriorityWriter {
        PriorityWriter(match *metadata.level() {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            Level::DEBUG | Level::TRACE => 7,
        })
    }
}

impl Write for PriorityWriter {
    /// Each call receives one complete event.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let line = [format!("<{}>", self.0).as_bytes(), event].concat();
        io::stderr().write_all(&line).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Logs every panic, including those that are caught to fence a replica group.
fn log_panics() {
    std::panic::set_hook(Box::new(|info| {
        let payload = info.payload();
        let text = payload
            .downcast_ref::<&str>()
            .copied()
            .or_else(|| payload.downcast_ref::<String>().map(String::as_str))
            .unwrap_or("no message");
        let location = info.location().map(ToString::to_string).unwrap_or_default();
        let thread = std::thread::current().name().unwrap_or("unnamed").to_string();
        let backtrace = std::backtrace::Backtrace::capture();
        tracing::error!(at = %location, %thread, %backtrace, "panic: {text}");
    }));
}
