//! Writes the log to standard error or to a file, as text or JSON. Its level can be changed at any
//! time.

use super::module_names::with_present_names;
use std::fs::{File, OpenOptions};
use std::path::PathBuf;
use std::sync::Arc;

use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::EnvFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, fmt, reload};

use super::monitor::{LogMonitor, RETRYING_MODULES, VERBOSE_CRATES};
use super::rotate::{LogRotation, Rotating};
use crate::terminal::Escaping;

/// Maximum length of the text of a level, in bytes.
const LEVEL_BYTES_MAX: usize = 256;

/// The options of the log.
#[derive(Clone, Debug, Default)]
pub struct LogOptions {
    /// `trace`, `debug`, `info`, `warn`, `error` or Consul's `err`, in upper or lower case. The
    /// text can also contain levels for single modules, such as `info,raft=debug`.
    pub level: String,
    /// Whether each line is a JSON object instead of text.
    pub json: bool,
    /// The file to append to. `None` means standard error.
    pub file: Option<PathBuf>,
    /// When a new file is started. `None` means never.
    pub rotation: Option<LogRotation>,
}

/// Why the log can't be started or changed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The level is invalid.
    #[error("invalid log level {0:?}: use trace, debug, info, warn or error")]
    Level(String),
    /// The file can't be opened.
    #[error("cannot open the log file: {0}")]
    File(#[from] std::io::Error),
    /// This process has started the log before.
    #[error("the log was started already")]
    Started,
    /// The log of this process no longer exists, so its level can't be changed.
    #[error("the log has ended")]
    Ended,
}

/// Changes the level of the log. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LogHandle(reload::Handle<EnvFilter, Registry>);

impl LogHandle {
    /// Sets the level, which applies immediately.
    ///
    /// # Errors
    ///
    /// If `level` is invalid. In this case the level doesn't change.
    pub fn set_level(&self, level: &str) -> Result<(), LogError> {
        self.0.reload(filter(level)?).ok().ok_or(LogError::Ended)
    }
}

/// Starts the log of this process. Returns a handle to change its level, and the monitor to
/// subscribe to its lines.
///
/// # Errors
///
/// If the level is invalid, the file can't be opened, or the log was started before.
pub fn init_logs(options: &LogOptions) -> Result<(LogHandle, LogMonitor), LogError> {
    let (level, handle) = reload::Layer::new(filter(&options.level)?);
    let writer = match (&options.file, options.rotation) {
        (None, _) => BoxMakeWriter::new(|| Escaping(std::io::stderr())),
        (Some(path), None) => {
            let file = Arc::new(open(path)?);
            BoxMakeWriter::new(move || Escaping(Arc::clone(&file)))
        }
        (Some(path), Some(rotation)) => {
            let files = Rotating::open(path.clone(), rotation)?;
            BoxMakeWriter::new(move || Escaping(files.clone()))
        }
    };
    let lines = fmt::layer().with_ansi(false);
    let lines = lines.with_writer(writer);
    let lines = if options.json { lines.json().boxed() } else { lines.boxed() };
    let monitor = LogMonitor::default();
    // The level filters only this layer, because the subscribers of the monitor have their own
    // levels.
    let registry = tracing_subscriber::registry().with(lines.with_filter(level));
    registry.with(monitor.layer()).try_init().ok().ok_or(LogError::Started)?;
    Ok((LogHandle(handle), monitor))
}

fn open(path: &PathBuf) -> Result<File, LogError> {
    Ok(OpenOptions::new().create(true).append(true).open(path)?)
}

/// Parses the text of a level.
fn filter(level: &str) -> Result<EnvFilter, LogError> {
    let invalid = || LogError::Level(level.chars().take(LEVEL_BYTES_MAX).collect());
    if level.len() > LEVEL_BYTES_MAX {
        return Err(invalid());
    }
    let word = level.trim().to_ascii_lowercase();
    let word = match word.as_str() {
        "" => "info",
        "err" => "error",
        other => other,
    };
    let known = ["trace", "debug", "info", "warn", "error", "off"].contains(&word);
    if !known && !word.contains('=') && !word.contains(',') {
        return Err(invalid());
    }
    let text = if known { directives(word) } else { with_present_names(word) };
    EnvFilter::try_new(text).ok().ok_or_else(invalid)
}

/// Returns a filter with the given level for Portolan, and a more severe level for libraries that
/// log too much. For instance, openraft logs many lines for each election at `info`.
fn directives(level: &str) -> String {
    let library_level = match level {
        "trace" => "info",
        "debug" | "info" => "warn",
        higher => higher,
    };
    let lines = VERBOSE_CRATES.iter().map(|library| format!(",{library}={library_level}"));
    let quiet = RETRYING_MODULES.iter().filter(|_| matches!(level, "info" | "warn"));
    let retries = quiet.map(|module| format!(",{module}=error"));
    std::iter::once(level.to_owned()).chain(lines).chain(retries).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_and_directives_are_parsed() {
        for level in ["INFO", "debug", "Err", "", "info,raft=debug"] {
            assert!(filter(level).is_ok(), "{level}");
        }
        for level in ["loud", "info=what=x"] {
            assert!(matches!(filter(level), Err(LogError::Level(_))), "{level}");
        }
    }
}
