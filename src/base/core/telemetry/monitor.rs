//! Sends log lines to subscribers, such as clients of `/v1/agent/monitor`.
//!
//! Each subscriber chooses its own level and format. The level of the log applies only to the log
//! file or standard error, so a subscriber can get debug lines that are not in the log file. An
//! event that no subscriber wants is not formatted at all.
//!
//! Each subscriber has a limited buffer. If the buffer is full, lines are dropped and counted,
//! because logging must never block the program.

use super::module_names::short_name;
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use tokio::sync::mpsc;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime};
use tracing_subscriber::layer::{Context, Filter, Layer};
use tracing_subscriber::registry::LookupSpan;

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Text as in Consul: time, level, module, message and fields.
    Text,
    /// One JSON object per line, with the field names of Consul.
    Json,
}

/// The limits of subscriptions.
#[derive(Clone, Copy, Debug)]
pub struct MonitorLimits {
    /// Maximum number of subscribers at the same time.
    pub subscribers: usize,
    /// Maximum number of lines in the buffer of one subscriber.
    pub lines: usize,
}

/// The maximum number of subscribers is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} clients are monitoring the log already, which is the limit")]
pub struct TooManySubscribers(usize);

/// The subscribers to log lines. Cheap to clone; all clones share the subscribers.
#[derive(Clone, Debug, Default)]
pub struct LogMonitor {
    subscribers: Arc<RwLock<Vec<Subscription>>>,
}

#[derive(Debug)]
struct Subscription {
    id: u64,
    level: Level,
    form: LogFormat,
    lines: mpsc::Sender<String>,
    /// The number of lines that were dropped since the last report to the subscriber.
    dropped: Arc<AtomicU64>,
}

/// A subscription to log lines. Dropping it ends the subscription.
#[derive(Debug)]
pub struct LogSubscription {
    monitor: LogMonitor,
    id: u64,
    lines: mpsc::Receiver<String>,
    dropped: Arc<AtomicU64>,
}

/// Parses a level: `trace`, `debug`, `info`, `warn`, `err` or `error`, in upper or lower case.
/// Returns `None` for any other word.
pub fn log_level(word: &str) -> Option<Level> {
    match word.to_ascii_lowercase().as_str() {
        "trace" => Some(Level::TRACE),
        "debug" => Some(Level::DEBUG),
        "info" => Some(Level::INFO),
        "warn" => Some(Level::WARN),
        "err" | "error" => Some(Level::ERROR),
        _ => None,
    }
}

impl LogMonitor {
    /// Subscribes to the lines of this level and of more severe levels.
    ///
    /// # Errors
    ///
    /// [`TooManySubscribers`] if the limit is reached.
    pub fn subscribe(
        &self,
        level: Level,
        form: LogFormat,
        limits: MonitorLimits,
    ) -> Result<LogSubscription, TooManySubscribers> {
        let (sender, lines) = mpsc::channel(limits.lines.max(1));
        let dropped = Arc::<AtomicU64>::default();
        let id = {
            let mut all = self.subscribers.write();
            if all.len() >= limits.subscribers {
                return Err(TooManySubscribers(all.len()));
            }
            let id = all.last().map_or(0, |last| last.id + 1);
            let subscriber =
                Subscription { id, level, form, lines: sender, dropped: Arc::clone(&dropped) };
            all.push(subscriber);
            id
        };
        // The new subscriber may want events that `tracing` has cached as disabled.
        tracing::callsite::rebuild_interest_cache();
        Ok(LogSubscription { monitor: self.clone(), id, lines, dropped })
    }

    /// The layer that receives the events and sends them to the subscribers.
    pub(super) fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'span> LookupSpan<'span>,
    {
        Sender(self.clone()).with_filter(Wanted(self.clone()))
    }

    /// The least severe level that any subscriber wants.
    fn lowest_level(&self) -> LevelFilter {
        let levels = self.subscribers.read().iter().map(|it| LevelFilter::from(it.level)).max();
        levels.unwrap_or(LevelFilter::OFF)
    }
}

impl LogSubscription {
    /// Waits for the next line and returns it with its line break. If lines were dropped, the
    /// result begins with a line that says how many. No line is lost if the future is dropped.
    pub async fn next(&mut self) -> String {
        let next = self.lines.recv().await.unwrap_or_default();
        match self.dropped.swap(0, Ordering::Relaxed) {
            0 => next,
            lost => format!("{lost} log lines were lost: the client reads too slowly\n{next}"),
        }
    }
}

impl Drop for LogSubscription {
    fn drop(&mut self) {
        self.monitor.subscribers.write().retain(|subscriber| subscriber.id != self.id);
        tracing::callsite::rebuild_interest_cache();
    }
}

/// Enables only the events that a subscriber wants, so that other events cost no time.
struct Wanted(LogMonitor);

/// Libraries that log many lines for each request. Subscribers get only their warnings and errors.
/// The module `logs` limits the level of these libraries in the log file too.
pub(super) const VERBOSE_CRATES: [&str; 9] = [
    "bollard",
    "h2",
    "hickory_net",
    "hickory_server",
    "hyper",
    "hyper_util",
    "reqwest",
    "rustls",
    RAFT_CRATE,
];
/// The library for Raft, as the targets of its log lines begin.
const RAFT_CRATE: &str = "openraft";
/// The modules that warn of each failed attempt to reach a server, several times a second. Their
/// warnings are shown from the level `debug` on. The replica logs such a server once a minute.
pub(super) const RETRYING_MODULES: [&str; 5] = [
    "hickory_server::server", // it warns of each client that misbehaves
    "openraft::core::heartbeat",
    "openraft::core::raft_core",
    "openraft::engine::handler::replication_handler",
    "openraft::replication",
];

/// The level that a subscriber needs to get an event.
fn needed_level(metadata: &Metadata<'_>) -> Level {
    let is_retry = *metadata.level() == Level::WARN
        && RETRYING_MODULES.iter().any(|module| metadata.target().starts_with(module));
    if is_retry { Level::DEBUG } else { *metadata.level() }
}

impl Wanted {
    fn wants(&self, metadata: &Metadata<'_>) -> bool {
        let root = metadata.target().split("::").next().unwrap_or_default();
        let is_verbose = *metadata.level() > Level::WARN && VERBOSE_CRATES.contains(&root);
        !is_verbose && LevelFilter::from(*metadata.level()) <= self.0.lowest_level()
    }
}

impl<S> Filter<S> for Wanted {
    fn enabled(&self, metadata: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        self.wants(metadata)
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.wants(metadata) { Interest::always() } else { Interest::never() }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.0.lowest_level())
    }
}

/// Formats each event at most once per format, and sends it to the subscribers.
struct Sender(LogMonitor);

impl<S: Subscriber> Layer<S> for Sender {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let level = needed_level(event.metadata());
        let (mut text, mut json) = (None, None);
        for subscriber in self.0.subscribers.read().iter().filter(|it| level <= it.level) {
            let line = match subscriber.form {
                LogFormat::Text => text.get_or_insert_with(|| text_line(event)),
                LogFormat::Json => json.get_or_insert_with(|| json_line(event)),
            };
            if subscriber.lines.try_send(line.clone()).is_err() {
                subscriber.dropped.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// The message and the fields of an event.
#[derive(Default)]
struct Content {
    message: String,
    fields: Vec<(&'static str, String)>,
}

impl Visit for Content {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => value.clone_into(&mut self.message),
            name => self.fields.push((name, value.to_owned())),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

fn content(event: &Event<'_>) -> Content {
    let mut content = Content::default();
    event.record(&mut content);
    content
}

fn timestamp() -> String {
    let mut text = String::new();
    // If the time can't be formatted, the line is still useful without it.
    match SystemTime.format_time(&mut Writer::new(&mut text)) {
        Ok(()) => text,
        Err(_) => String::new(),
    }
}

fn text_line(event: &Event<'_>) -> String {
    let content = content(event);
    let level = format!("[{}]", event.metadata().level());
    let mut line = format!(
        "{} {level:<7} {}: {}",
        timestamp(),
        short_name(event.metadata().target()),
        content.message
    );
    for (nth, (name, value)) in content.fields.iter().enumerate() {
        let before = if nth == 0 { ": " } else { " " };
        let plain = !value.is_empty() && !value.contains([' ', '"', '\n']);
        let written = if plain {
            write!(line, "{before}{name}={value}")
        } else {
            write!(line, "{before}{name}={value:?}")
        };
        written.expect("writing to a string does not fail");
    }
    line.push('\n');
    crate::terminal::escaped(&line)
}

fn json_line(event: &Event<'_>) -> String {
    let content = content(event);
    let mut line = serde_json::Map::new();
    let level = event.metadata().level().as_str().to_ascii_lowercase();
    for (name, value) in [
        ("@level", level),
        ("@message", content.message),
        ("@module", short_name(event.metadata().target())),
        ("@timestamp", timestamp()),
    ] {
        line.insert(name.to_owned(), value.into());
    }
    for (name, value) in content.fields {
        line.insert(name.to_owned(), value.into());
    }
    crate::terminal::escaped(&format!("{}\n", serde_json::Value::Object(line)))
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    const LIMITS: MonitorLimits = MonitorLimits { subscribers: 2, lines: 2 };

    fn received(lines: &mut LogSubscription) -> Vec<String> {
        std::iter::from_fn(|| lines.lines.try_recv().ok()).collect()
    }

    #[test]
    fn subscribers_have_their_own_level_and_format() {
        let monitor = LogMonitor::default();
        let subscriber = tracing_subscriber::registry().with(monitor.layer());
        tracing::subscriber::with_default(subscriber, || {
            let mut text = monitor.subscribe(Level::INFO, LogFormat::Text, LIMITS).unwrap();
            let mut json = monitor.subscribe(Level::DEBUG, LogFormat::Json, LIMITS).unwrap();
            assert!(monitor.subscribe(Level::INFO, LogFormat::Text, LIMITS).is_err());
            tracing::info!(port = 80, name = "a b", "server started");
            tracing::debug!("details");
            tracing::trace!("nothing");
            let lines = received(&mut text);
            assert_eq!(lines.len(), 1, "{lines:?}");
            let wanted =
                " [INFO]  telemetry::monitor::tests: server started: port=80 name=\"a b\"\n";
            assert!(lines[0].ends_with(wanted), "{lines:?}");
            let lines = received(&mut json);
            assert_eq!(lines.len(), 2, "{lines:?}");
            let shown: serde_json::Value = serde_json::from_str(&lines[0]).unwrap();
            assert_eq!(shown["@message"], "server started");
            assert_eq!((&shown["@level"], &shown["port"]), (&"info".into(), &"80".into()));
        });
    }

    #[tokio::test]
    async fn dropped_lines_are_counted() {
        let monitor = LogMonitor::default();
        let subscriber = tracing_subscriber::registry().with(monitor.layer());
        let _current = tracing::subscriber::set_default(subscriber);
        let mut lines = monitor.subscribe(Level::INFO, LogFormat::Text, LIMITS).unwrap();
        for number in 0..5 {
            tracing::info!(number, "a line");
        }
        let first = lines.next().await;
        assert!(first.starts_with("3 log lines were lost"), "{first}");
        assert!(first.ends_with("number=0\n"), "{first}");
        assert!(lines.next().await.ends_with("number=1\n"));
        drop(lines);
        assert_eq!(monitor.lowest_level(), LevelFilter::OFF);
    }

    #[test]
    fn levels_are_those_of_consul() {
        assert_eq!(log_level("ERR"), Some(Level::ERROR));
        assert_eq!(log_level("Debug"), Some(Level::DEBUG));
        assert_eq!(log_level("loud"), None);
    }
}
