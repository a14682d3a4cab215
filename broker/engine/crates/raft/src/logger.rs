//! Forwards raft-rs's slog output to `tracing`: errors as errors, warnings at debug level.

use std::sync::Arc;

use slog::{Drain, Level, Logger, Never, OwnedKVList, Record};

/// Holds the group's name.
struct ToTracing(Arc<str>);

impl Drain for ToTracing {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, _values: &OwnedKVList) -> Result<(), Never> {
        let (partition, message) = (&self.0, record.msg());
        match record.level() {
            Level::Critical | Level::Error => {
                tracing::error!(target: "raft", %partition, "{message}");
            }
            Level::Warning => tracing::debug!(target: "raft", %partition, "{message}"),
            Level::Info | Level::Debug | Level::Trace => {}
        }
        Ok(())
    }
}

pub(crate) fn logger(name: Arc<str>) -> Logger {
    Logger::root(ToTracing(name), slog::o!())
}
