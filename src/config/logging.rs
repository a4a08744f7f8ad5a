//! The options of the server log.

use std::path::PathBuf;
use std::sync::Arc;

/// The process's own log.
#[derive(Clone, Debug, Default)]
pub struct Logging {
    /// `loglevel`.
    pub level: LogLevel,
    /// `log-format`.
    pub format: LogFormat,
    /// `logfile`; none for standard error.
    pub file: Option<PathBuf>,
    /// Changes how much is logged.
    pub level_control: LevelControl,
}

/// How much the process logs: `loglevel`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of the configuration")]
pub enum LogLevel {
    Debug,
    Verbose,
    #[default]
    Notice,
    Warning,
}

/// The form of the process's log: `log-format`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Human,
    /// A JSON object a line.
    Json,
}

/// Changes the log level of the running process.
#[derive(Clone, Default)]
pub struct LevelControl(Option<Arc<dyn Fn(LogLevel) + Send + Sync>>);

impl std::fmt::Debug for LevelControl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_some() { "set up" } else { "none" })
    }
}

impl LevelControl {
    /// Wraps the function that applies a new level.
    pub fn new(change: impl Fn(LogLevel) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(change)))
    }

    /// Sets the level. Does nothing until the log has been set up.
    pub fn set(&self, level: LogLevel) {
        if let Some(change) = &self.0 {
            change(level);
        }
    }
}
