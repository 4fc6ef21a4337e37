//! The lines of `compose events` for what the cluster remembers: the scheduler's journal, and the incidents of a week.

use cli_base::columns::printable;
use fleet_types::Entry;
use fleet_types::incidents::Incident;
use jiff::Timestamp;
use jiff::tz::TimeZone;

/// How many lines of a log the hint of an incident asks for.
const LOG_LINES: usize = 50;

/// An event of the type "scheduler".
pub(super) struct Remembered {
    pub(super) time: Timestamp,
    /// When it has last happened.
    pub(super) last_time: Timestamp,
    pub(super) service: String,
    action: String,
    name: String,
    host: String,
    /// The reason, and what else is known.
    attributes: Vec<(&'static str, String)>,
}

impl Remembered {
    pub(super) fn of_entry(entry: &Entry) -> Self {
        let Entry { at, action, service, name, host, reason, .. } = entry.clone();
        let time = moment(at);
        Self {
            time,
            last_time: time,
            service,
            action,
            name,
            host,
            attributes: vec![("reason", reason.to_string())],
        }
    }

    /// `way` has the flags with which a command reaches the project.
    pub(super) fn of_incident(way: &str, incident: &Incident) -> Self {
        let Incident { at, last_at, count, service, number, host, exit_code, .. } =
            incident.clone();
        let mut attributes = vec![("reason", incident.reason())];
        if let Some(code) = exit_code {
            attributes.push(("exitCode", code.to_string()));
        }
        if count > 1 {
            attributes.push(("times", count.to_string()));
            attributes.push(("last", local_rfc3339(moment(last_at))));
        }
        if incident.has_log() {
            let until = moment(last_at.saturating_add(1));
            let flags = format!("--all --index {number} --until {until} --tail {LOG_LINES}");
            attributes.push(("log", format!("portolan compose {way} logs {flags} {service}")));
        }

        Self {
            time: moment(at),
            last_time: moment(last_at),
            service,
            action: incident.action().to_owned(),
            name: incident.subject().to_owned(),
            host,
            attributes,
        }
    }

    /// Whether it concerns a whole host, and so any service.
    pub(super) fn is_of_host(&self) -> bool {
        self.service.is_empty() && self.name == self.host
    }

    pub(super) fn line(&self, is_json: bool) -> String {
        let Self { time, service, action, name, host, attributes, .. } = self;
        if is_json {
            let mut attributes: serde_json::Map<_, _> = attributes
                .iter()
                .map(|(key, value)| ((*key).to_owned(), value.as_str().into()))
                .collect();
            attributes.insert("name".to_owned(), name.as_str().into());
            let event = serde_json::json!({
                "action": action, "attributes": attributes, "host": host, "id": name,
                "service": service, "time": local_rfc3339(*time), "type": "scheduler",
            });
            return event.to_string();
        }

        let host = (!host.is_empty()).then(|| format!("host={host}"));
        let pairs = attributes.iter().map(|(key, value)| format!("{key}={value}"));
        let pairs = host.into_iter().chain(pairs).collect::<Vec<_>>().join(", ");
        printable(&format!("{} scheduler {action} {name} ({pairs})", local_text(*time))).collect()
    }
}

fn moment(seconds: u64) -> Timestamp {
    Timestamp::from_second(seconds.try_into().unwrap_or_default()).unwrap_or_default()
}

/// The time of an event in JSON, as Go writes it: with this machine's offset, or `Z` if that is 0.
pub(super) fn local_rfc3339(time: Timestamp) -> String {
    let offset = TimeZone::system().to_offset(time);
    if offset.is_zero() {
        format!("{time:.9}")
    } else {
        format!("{:.9}", time.display_with_offset(offset))
    }
}

/// The time of an event as this machine's clock shows it.
pub(super) fn local_text(time: Timestamp) -> String {
    TimeZone::system().to_datetime(time).strftime("%F %T%.6f").to_string()
}
