//! Writes the log with the fields of etcd's, so that existing collectors can read it.

use std::fmt::Debug;
use std::io::{self, Write};

use base::time;
use jiff::Timestamp;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use super::error::FlagError;
use super::log_file::{LogFile, Rotation};
use super::values::Values;

struct Lines {
    is_json: bool,
    outputs: Mutex<Vec<Box<dyn Write + Send>>>,
}

/// Starts the log of this process.
pub(super) fn start(values: &Values) -> Result<(), FlagError> {
    let is_json = values.text("log-format") == "json" && values.text("logger") == "zap";
    let level = if values.is_on("debug") {
        Level::DEBUG
    } else {
        values.text("log-level").parse().unwrap_or(Level::ERROR)
    };
    // Libraries warn of each failed attempt to reach a member, several times a second.
    let libraries = if level == Level::DEBUG { Level::WARN } else { Level::ERROR };
    let filter = Targets::new().with_default(libraries).with_target("portolan", level);
    let lines = Lines { is_json, outputs: Mutex::new(outputs(values)?) };
    let subscriber = tracing_subscriber::registry().with(lines).with(filter);
    Ok(tracing::subscriber::set_global_default(subscriber).map_err(io::Error::other)?)
}

fn outputs(values: &Values) -> Result<Vec<Box<dyn Write + Send>>, FlagError> {
    let flag = "log-rotation-config-json";
    let rotation = values
        .is_on("enable-log-rotation")
        .then(|| serde_json::from_str(&values.text(flag).to_ascii_lowercase()));
    let rotation: Option<Rotation> =
        rotation.transpose().map_err(|error| values.invalid(flag, error))?;
    let (mut outputs, mut files) = (Vec::<Box<dyn Write + Send>>::new(), 0);
    for name in values.list("log-outputs") {
        outputs.push(match name.as_str() {
            "default" | "stderr" | "systemd/journal" => Box::new(io::stderr()),
            "stdout" => Box::new(io::stdout()),
            path => {
                files += 1;
                Box::new(
                    LogFile::open(path.into(), rotation)
                        .map_err(|error| FlagError::from(error).within(path))?,
                )
            }
        });
    }
    if rotation.is_some() && files != 1 { Err(FlagError::RotatedFiles) } else { Ok(outputs) }
}

/// The time on the wall clock.
pub(super) fn now() -> Timestamp {
    Timestamp::from_millisecond(time::wall_millis().cast_signed()).unwrap_or_default()
}

impl<S: Subscriber> Layer<S> for Lines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields(Map::new());
        event.record(&mut fields);
        let message = fields.0.shift_remove("message").unwrap_or_default();
        let (level, caller) =
            (event.metadata().level().as_str().to_ascii_lowercase(), event.metadata().target());
        let time = format!("{:.6}", now());
        let line = if self.is_json {
            let head = [
                ("level", json!(level)),
                ("ts", json!(time)),
                ("caller", json!(caller)),
                ("msg", message),
            ];
            let head = head.into_iter().map(|(name, value)| (name.to_owned(), value));
            format!("{}\n", head.chain(fields.0).collect::<Value>())
        } else {
            let message = message.as_str().unwrap_or_default().replace(char::is_control, " ");
            format!("{time}\t{level}\t{caller}\t{message}\t{}\n", Value::Object(fields.0))
        };
        for output in &mut *self.outputs.lock() {
            drop(output.write_all(line.as_bytes())); // there is no other place to report this
        }
    }
}

struct Fields(Map<String, Value>);

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
