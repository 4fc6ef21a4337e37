//! The request that brings a message to each kind of webhook (pure).
//!
//! Texts have parts that containers or their images have chosen. No such part is in a header, mentions a
//! person, or is read as markup.
//!
//! | form | chosen for a URL like | message |
//! |---|---|---|
//! | `slack` | `https://hooks.slack.com/services/…` | plain text |
//! | `discord` | `https://discord.com/api/webhooks/…` | a block of code |
//! | `ntfy` | `https://ntfy.DOMAIN/TOPIC` | plain text, with high priority if an alert is critical |
//! | `alertmanager` | `http://HOST:9093`, `…/api/v2/alerts` | one alert for each of ours |
//!
//! Alertmanager gets each open alert again every minute, and the alert expires there an hour after it was last sent. All times are sent
//! on Alertmanager's clock, which is read with a `HEAD` request, so the two clocks may differ.

use std::collections::BTreeMap;

use jiff::Timestamp;
use reqwest::Url;
use serde_json::{Value, json};

use super::records::{Alert, Form, Kind, Message, Webhook};

/// Maximum length of the lines of a text, in bytes. Discord takes 2,000 characters, and ntfy 4,096 bytes.
const LINES_BYTES_MAX: usize = 1500;
/// For how long Alertmanager keeps an alert that is not repeated, in seconds.
const VALID_SECONDS: u64 = 3600;
/// The same for a test. By default, Alertmanager waits for 30 s before it passes an alert on.
const TEST_VALID_SECONDS: u64 = 120;
const ALERTMANAGER_PATH: &str = "/api/v2/alerts";
const JSON: &str = "application/json";

/// A request without its URL.
#[derive(Debug)]
pub(super) struct Request {
    pub headers: Vec<(&'static str, &'static str)>,
    pub body: String,
}

/// The form that a URL suggests.
pub(super) fn guess(url: &Url) -> Form {
    let (host, path) = (url.host_str().unwrap_or_default(), url.path().trim_end_matches('/'));
    let is_below = |domain: &str| host == domain || host.ends_with(&format!(".{domain}"));
    let is_discord = is_below("discord.com") || is_below("discordapp.com");
    if host == "hooks.slack.com" || is_discord && path.ends_with("/slack") {
        Form::Slack
    } else if is_discord {
        Form::Discord
    } else if host.starts_with("ntfy.") {
        Form::Ntfy
    } else if path.ends_with(ALERTMANAGER_PATH) || path.is_empty() && url.port() == Some(9093) {
        Form::Alertmanager
    } else {
        Form::Json
    }
}

/// Adds the path of the API to the address of an Alertmanager.
pub(super) fn complete(url: &mut Url, form: Form) {
    if form == Form::Alertmanager {
        let base = url.path().trim_end_matches('/').trim_end_matches(ALERTMANAGER_PATH);
        url.set_path(&format!("{base}{ALERTMANAGER_PATH}"));
    }
}

/// `now` is in seconds since 1970.
pub(super) fn request(webhook: &Webhook, message: &Message, now: u64) -> Request {
    let datacenter = webhook.datacenter.as_str();
    let text = |escape: fn(&str) -> String| text(datacenter, message, escape);
    let body = match webhook.form {
        Form::Json => json!({
            "id": message.id,
            "datacenter": datacenter,
            "text": text(str::to_owned),
            "alerts": message.alerts.iter().map(plain).collect::<Value>(),
            "dropped": message.dropped,
        }),
        Form::Slack => json!({
            "text": text(for_slack),
            "mrkdwn": false,
            "unfurl_links": false,
            "unfurl_media": false,
        }),
        // In a block of code, Discord reads no markup and makes no links.
        Form::Discord => json!({
            "content": format!("```\n{}\n```", text(|line| without_mentions(line).replace('`', "'"))),
            "allowed_mentions": { "parse": [] },
        }),
        Form::Ntfy => return for_ntfy(message, text(str::to_owned)),
        Form::Alertmanager => {
            // Only the last state of a subject counts there.
            let last: BTreeMap<_, _> =
                message.alerts.iter().map(|alert| (&alert.subject, alert)).collect();
            last.values().map(|alert| for_alertmanager(datacenter, alert, now)).collect()
        }
    };
    Request { headers: vec![("content-type", JSON)], body: body.to_string() }
}

/// A title, and a line for each alert that fits.
fn text(datacenter: &str, message: &Message, escape: fn(&str) -> String) -> String {
    let line = |alert: &Alert| {
        let word = match alert.until {
            Some(_) => "OVER",
            None if alert.subject.kind == Kind::Test => "TEST",
            None => "ALERT",
        };
        escape(&format!("{word}: {}", alert.text))
    };
    let title = escape(&format!("[{datacenter}]"));
    if let ([alert], 0) = (message.alerts.as_slice(), message.dropped) {
        return format!("{title} {}", shortened(line(alert)));
    }
    let over = message.alerts.iter().filter(|alert| alert.until.is_some()).count();
    let mut lines =
        vec![format!("{title} alerts: {} new, {over} over", message.alerts.len() - over)];
    let (mut left, mut hidden) = (LINES_BYTES_MAX, BTreeMap::<_, usize>::new());
    for alert in &message.alerts {
        let line = line(alert);
        match left.checked_sub(line.len() + 1).filter(|_| hidden.is_empty()) {
            Some(rest) => {
                left = rest;
                lines.push(line);
            }
            None => *hidden.entry(alert.subject.kind).or_default() += 1,
        }
    }
    if !hidden.is_empty() {
        let counts: Vec<_> = hidden.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        lines.push(format!("and {}; see \"portolan alert ls\"", counts.join(", ")));
    }
    if message.dropped > 0 {
        lines.push(format!("{} earlier changes could not be sent", message.dropped));
    }
    lines.join("\n")
}

fn shortened(mut line: String) -> String {
    while line.len() > LINES_BYTES_MAX {
        line.pop();
    }
    line
}

/// A space without a width keeps `@channel` from calling anybody, also in programs that imitate Slack.
fn without_mentions(line: &str) -> String {
    line.replace('@', "@\u{200b}")
}

fn for_slack(line: &str) -> String {
    without_mentions(line).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn for_ntfy(message: &Message, body: String) -> Request {
    let open = message.alerts.iter().filter(|alert| alert.until.is_none());
    let (priority, tag) = match open.map(|alert| alert.subject.kind).min() {
        Some(kind) if kind.is_critical() => ("high", "rotating_light"),
        Some(_) => ("default", "warning"),
        None => ("default", "white_check_mark"),
    };
    let headers = vec![
        ("content-type", "text/plain; charset=utf-8"),
        ("title", "Portolan"),
        ("priority", priority),
        ("tags", tag),
    ];
    Request { headers, body }
}

/// The kind, the severity, and the parts of the subject that apply.
fn labels(Alert { subject, .. }: &Alert, kind_label: &str) -> Value {
    let severity = if subject.kind.is_critical() { "critical" } else { "warning" };
    let kind = subject.kind.to_string();
    let all = [
        (kind_label, kind.as_str()),
        ("severity", severity),
        ("project", &subject.project),
        ("service", &subject.service),
        ("host", &subject.host),
        ("name", &subject.name),
    ];
    all.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

fn plain(alert: &Alert) -> Value {
    let mut fields = labels(alert, "kind");
    fields["id"] = json!(alert.id);
    fields["state"] = json!(if alert.until.is_some() { "resolved" } else { "firing" });
    fields["text"] = json!(alert.text);
    fields["since"] = json!(date(alert.since));
    fields["until"] = json!(alert.until.map(date));
    fields
}

fn for_alertmanager(datacenter: &str, alert: &Alert, now: u64) -> Value {
    let mut labels = labels(alert, "alertname");
    (labels["job"], labels["datacenter"]) = (json!("portolan"), json!(datacenter));
    let valid = if alert.subject.kind == Kind::Test { TEST_VALID_SECONDS } else { VALID_SECONDS };
    json!({
        "labels": labels,
        "annotations": { "summary": alert.text },
        "startsAt": date(alert.since),
        "endsAt": date(alert.until.unwrap_or(now.max(alert.since) + valid)),
    })
}

/// Writes seconds since 1970 as in RFC 3339.
fn date(seconds: u64) -> String {
    let time = i64::try_from(seconds).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
    time.unwrap_or_default().to_string()
}
