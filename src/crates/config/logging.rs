//! The options of the server log.

use std::path::PathBuf;
use std::sync::Arc;

/// The options of the server log.
#[derive(Clone, Debug, Default)]
pub struct Logging {
    /// `loglevel`.
    pub level: LogLevel,
    /// `log-format`.
    pub format: LogFormat,
    /// `logfile`; `None` means standard error.
    pub file: Option<PathBuf>,
    /// Applies a new `loglevel` at run time.
    pub level_control: LevelControl,
}

/// `loglevel`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of the configuration")]
pub enum LogLevel {
    Debug,
    Verbose,
    #[default]
    Notice,
    Warning,
}

/// `log-format`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Plain text.
    #[default]
    Human,
    /// One JSON object per line.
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
