//! The process's own log: where it goes, in which form, and how much of it. Set up once by `main`,
//! before anything else can have something to say.

mod file;
mod lines;

use std::io;
use std::sync::OnceLock;

use holdfast_config::{Config, LogFormat, LogLevel};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

use file::LogFile;
use lines::Lines;

#[doc(hidden)]
pub use holdfast_config::LevelControl;

/// Where the process's lines go, once that is set up.
static LINES: OnceLock<Lines> = OnceLock::new();

/// Openraft's own lines are for its developers: they show when debugging only.
fn filter(level: LogLevel) -> Targets {
    let (own, openraft) = match level {
        LogLevel::Debug | LogLevel::Verbose => (LevelFilter::DEBUG, LevelFilter::DEBUG),
        LogLevel::Notice => (LevelFilter::INFO, LevelFilter::ERROR),
        LogLevel::Warning => (LevelFilter::WARN, LevelFilter::ERROR),
    };
    Targets::new()
        .with_default(own)
        .with_target("openraft", openraft)
}

/// Sets the log up as configured.
///
/// # Errors
/// The log file cannot be opened, or the thread that writes to it not be started.
pub fn set_up(config: &Config) -> io::Result<LevelControl> {
    let lines = match &config.logging.file {
        None => Lines::start(io::stderr())?,
        Some(path) => Lines::start(LogFile::open(path)?)?,
    };
    let writer = LINES.get_or_init(|| lines).clone();
    let to_terminal = config.logging.file.is_none() && io::IsTerminal::is_terminal(&io::stderr());
    let (level, handle) = reload::Layer::new(filter(config.logging.level));
    let lines = tracing_subscriber::fmt::layer().with_writer(writer);
    let all = tracing_subscriber::registry().with(level);
    match config.logging.format {
        LogFormat::Json => all.with(lines.json()).init(),
        LogFormat::Human => all.with(lines.with_ansi(to_terminal)).init(),
    }
    let change = move |level| drop(handle.reload(filter(level)));
    Ok(LevelControl::new(change))
}

/// Waits until all that was logged is written: to be called before the process ends.
pub fn flush() {
    if let Some(lines) = LINES.get() {
        lines.flush();
    }
}
