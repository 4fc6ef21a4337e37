//! Rewrites the answers of an Engine for a token that only reads their project.
//!
//! Any setting of a container, a volume, a network or an image may have a secret, also one from `.env` that the cluster
//! doesn't know. So an answer keeps only the fields that are listed here, and what a later Engine adds is dropped. A log
//! has no fields, so the values that the cluster knows are masked in it.

use std::io;

use bytes::Bytes;
use fleet_types::labels::{COMPOSE_ONE_OFF, COMPOSE_PROJECT, COMPOSE_SERVICE, COMPOSE_VOLUME};
use fleet_types::mask::{Mask, MaskedStream};
use fleet_types::redact;
use futures::{Stream, TryStreamExt as _, stream};
use serde_json::{Map, Value, json};

/// Maximum length of one JSON document of an Engine, in bytes.
const DOCUMENT_BYTES_MAX: usize = 8 << 20;
const HIDDEN_OUTPUT: &str = "The output may have secrets, so it needs a token that may deploy.";
const LABELS: [&str; 5] = [
    COMPOSE_PROJECT,
    COMPOSE_SERVICE,
    COMPOSE_ONE_OFF,
    COMPOSE_VOLUME,
    "com.docker.compose.container-number",
];

/// What an answer describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Container,
    Processes,
    /// The end of a container.
    Exit,
    Events,
    Volume,
    Volumes,
    Network,
    Image,
    Log,
    /// Why the Engine has refused a request.
    Refusal,
}

/// Rewrites one answer, which arrives in parts.
enum Rewriter {
    Log(MaskedStream),
    /// An Engine ends each JSON document with a line break.
    Documents {
        subject: Subject,
        mask: Mask,
        begun: Vec<u8>,
    },
}

/// The body of an answer as a reader gets it. Each event and each line of a log is passed on when it is complete.
pub(super) fn rewritten(
    body: impl Stream<Item = io::Result<Bytes>> + Unpin,
    subject: Subject,
    mask: Mask,
) -> impl Stream<Item = io::Result<Bytes>> {
    let rewriter = match subject {
        Subject::Log => Rewriter::Log(MaskedStream::new(mask)),
        _ => Rewriter::Documents { subject, mask, begun: Vec::new() },
    };
    stream::try_unfold(Some((body, rewriter)), |open| async move {
        let Some((mut body, mut rewriter)) = open else { return Ok(None) };
        Ok(Some(match body.try_next().await? {
            Some(part) => (Bytes::from(rewriter.push(&part)?), Some((body, rewriter))),
            None => (Bytes::from(rewriter.finish()?), None),
        }))
    })
}

impl Rewriter {
    fn push(&mut self, part: &[u8]) -> io::Result<Vec<u8>> {
        let (subject, mask, begun) = match self {
            Self::Log(stream) => return Ok(stream.push(part)),
            Self::Documents { subject, mask, begun } => (*subject, mask, begun),
        };

        let mut shown = Vec::new();
        for piece in part.split_inclusive(|byte| *byte == b'\n') {
            begun.extend_from_slice(piece);
            if begun.len() > DOCUMENT_BYTES_MAX {
                return Err(io::Error::other("the Engine's answer is too long"));
            } else if piece.ends_with(b"\n") {
                shown.extend(document(&std::mem::take(begun), subject, mask)?);
            }
        }
        Ok(shown)
    }

    fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Log(stream) => Ok(stream.finish()),
            Self::Documents { subject, mask, begun } => document(&begun, subject, &mask),
        }
    }
}

fn document(line: &[u8], subject: Subject, mask: &Mask) -> io::Result<Vec<u8>> {
    if line.trim_ascii().is_empty() {
        return Ok(Vec::new());
    }

    let all: Value = serde_json::from_slice(line)?;
    let mut shown = match subject {
        Subject::Container => container(&all),
        Subject::Processes => processes(&all, mask),
        Subject::Exit => exit(&all),
        Subject::Events => event(&all),
        Subject::Volume => volume(&all),
        Subject::Volumes => {
            json!({ "Volumes": items(&all["Volumes"]).map(volume).collect::<Value>() })
        }
        Subject::Network => with_labels(&all, "Name Id Created Scope Driver EnableIPv6 Internal"),
        Subject::Image => only(&all, "Id Created Size Os Architecture Variant Metadata"),
        Subject::Log | Subject::Refusal => only(&all, "message"),
    };
    mask.view(&mut shown);
    Ok(format!("{shown}\n").into_bytes())
}

fn container(all: &Value) -> Value {
    let state = &all["State"];
    let mut shown = only(all, "Id Image");
    shown["State"] = only(
        state,
        "Status Running Paused Restarting OOMKilled Dead Pid ExitCode StartedAt FinishedAt",
    );
    shown["State"]["Error"] = cause(&state["Error"]).into();
    if let Some(health) = state.get("Health").filter(|health| health.is_object()) {
        shown["State"]["Health"] = only(health, "Status FailingStreak");
        shown["State"]["Health"]["Log"] = items(&health["Log"]).map(check).collect();
    }

    // A reader of the log needs `Tty`, because Engine 20.10 doesn't say whether it has frames.
    shown["Config"] = only(&all["Config"], "Tty");
    let names = items(&all["Config"]["Env"]).filter_map(|line| line.as_str()?.split_once('='));
    shown["Config"]["Env"] = names.map(|(name, _)| format!("{name}=")).collect();
    shown["HostConfig"] = only(&all["HostConfig"], "Memory");
    shown
}

fn check(all: &Value) -> Value {
    let mut shown = only(all, "Start End ExitCode");
    shown["Output"] = HIDDEN_OUTPUT.into();
    shown
}

/// The last column has the command line, of which only the program stays.
fn processes(all: &Value, mask: &Mask) -> Value {
    let mut rows = Vec::new();
    for process in items(&all["Processes"]) {
        let mut cells: Vec<_> =
            items(process).filter_map(Value::as_str).map(str::to_owned).collect();
        if let Some(command) = cells.last_mut() {
            // A value may have spaces, so it is masked before the line is cut.
            let masked = mask.text(command);
            *command = match masked.split_once(char::is_whitespace) {
                Some((program, _)) => format!("{program} (arguments hidden)"),
                None => masked,
            };
        }
        rows.push(cells);
    }
    json!({ "Titles": all["Titles"], "Processes": rows })
}

fn exit(all: &Value) -> Value {
    let mut shown = only(all, "StatusCode");
    let cause = cause(&all["Error"]["Message"]);
    if !cause.is_empty() {
        shown["Error"] = json!({ "Message": cause });
    }
    shown
}

/// The action of an `exec` ends with its command, and the attributes have all labels.
fn event(all: &Value) -> Value {
    let action = all["Action"].as_str().unwrap_or_default();
    let action = match action.split_once(": ") {
        None | Some(("health_status", "starting" | "healthy" | "unhealthy")) => action,
        Some((kind, _)) => kind,
    };

    let names = format!("name image exitCode signal execID execDuration {}", LABELS.join(" "));
    let mut shown = only(all, "Type scope time timeNano");
    shown["Action"] = action.into();
    shown["Actor"] = only(&all["Actor"], "ID");
    shown["Actor"]["Attributes"] = only(&all["Actor"]["Attributes"], &names);
    shown
}

/// The options of a volume on a file server have its password.
fn volume(all: &Value) -> Value {
    let mut shown = with_labels(all, "Name Driver Mountpoint CreatedAt Scope");
    shown["Options"] = json!({});
    shown
}

fn with_labels(all: &Value, names: &str) -> Value {
    let mut shown = only(all, names);
    shown["Labels"] = only(&all["Labels"], &LABELS.join(" "));
    shown
}

/// What may be shown of an error; empty if there is none.
fn cause(error: &Value) -> &'static str {
    error.as_str().filter(|error| !error.is_empty()).map_or("", redact::cause)
}

/// An object with these fields of another one.
fn only(all: &Value, names: &str) -> Value {
    let fields =
        names.split(' ').filter_map(|name| Some((name.to_owned(), all.get(name)?.clone())));
    Value::Object(fields.collect::<Map<_, _>>())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answer arrives byte by byte, and the cluster knows no secret.
    async fn shown(subject: Subject, answer: &str) -> io::Result<String> {
        let parts = answer.bytes().map(|byte| Ok(Bytes::from(vec![byte])));
        let parts: Vec<_> =
            rewritten(stream::iter(parts), subject, Mask::new(&[])).try_collect().await?;
        Ok(String::from_utf8(parts.concat()).unwrap())
    }

    #[tokio::test]
    async fn no_setting_remains_even_if_the_cluster_does_not_know_its_value() {
        let labels = json!({ COMPOSE_PROJECT: "shop", "auth": "hush" });
        let volume =
            json!({ "Name": "data", "Labels": labels, "Options": { "o": "password=hush" } });
        let state = json!({ "Error": "hush: permission denied", "Health": { "Log": [{ "Output": "hush" }] } });
        let config = json!({ "Env": ["KEY=hush"], "Cmd": ["hush"], "Labels": labels });
        let event = json!({ "Action": "exec_start: ping -a hush", "status": "exec_start: ping -a hush",
            "Actor": { "Attributes": labels } });
        for (subject, answer, kept) in [
            (
                Subject::Container,
                json!({ "Args": ["hush"], "State": state, "Config": config }),
                "KEY=",
            ),
            (
                Subject::Processes,
                json!({ "Processes": [["7", "redis -a hush"]] }),
                "redis (arguments",
            ),
            (Subject::Exit, json!({ "StatusCode": 126, "Error": { "Message": "hush" } }), "126"),
            (Subject::Events, event, r#""exec_start""#),
            (Subject::Events, json!({ "Action": "health_status: healthy" }), ": healthy"),
            (Subject::Volumes, json!({ "Volumes": [volume], "Warnings": ["hush"] }), "data"),
            (Subject::Volume, volume.clone(), "shop"),
            (Subject::Network, volume.clone(), "shop"),
            (Subject::Image, json!({ "Os": "linux", "Config": config }), "linux"),
        ] {
            let text = shown(subject, &format!("{answer}\n{answer}")).await.unwrap();
            assert!(!text.contains("hush") && text.matches(kept).count() == 2, "{text}");
        }
        assert!(shown(Subject::Events, "no JSON, but hush\n").await.is_err());
    }
}
