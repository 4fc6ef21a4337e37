//! Writes nodes and events as Go does. A listing is written in pieces and without recursion.

use std::fmt::{Display, Write as _};
use std::sync::Arc;

use axum::response::Response;
use base::model::ClusterTime;
use etcd_v2::{Event, Failure, Listing, Node, Path};
use hyper::StatusCode;
use serde_json::{Value, json};

/// The size from which a piece of a listing is sent, in bytes.
const PIECE_BYTES: usize = 64 * 1024;
/// How far cluster time may be behind before a listing corrects an `expiration`, in milliseconds.
const LAG_MAX: u64 = 5000;

/// Any bytes as a JSON string. Each byte that isn't UTF-8 becomes a replacement character.
struct Quoted<'a>(&'a [u8]);

impl Display for Quoted<'_> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_char('"')?;
        for chunk in self.0.utf8_chunks() {
            chunk.valid().chars().try_for_each(|letter| match letter {
                '"' | '\\' | '\n' | '\r' | '\t' => letter.escape_default().fmt(out),
                ..' ' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                    write!(out, "\\u{:04x}", u32::from(letter))
                }
                _ => out.write_char(letter),
            })?;
            chunk.invalid().iter().try_for_each(|_| out.write_str("\\ufffd"))?;
        }
        out.write_char('"')
    }
}

fn field(out: &mut String, name: &str, value: impl Display) {
    let comma = if out.ends_with('{') { "" } else { "," };
    write!(out, "{comma}\"{name}\":{value}").expect("a string accepts all text");
}

/// Formats milliseconds since 1970.
pub(super) fn timestamp(millis: u64) -> String {
    base::rfc3339::format(millis)
}

pub(super) fn line(status: StatusCode, value: &Value) -> Response {
    crate::web::json(status, format!("{value}\n"))
}

pub(super) fn failure(failure: &Failure) -> String {
    let mut out = String::from("{");
    field(&mut out, "errorCode", failure.code.number());
    field(&mut out, "message", json!(failure.code.to_string()));
    if !failure.cause.is_empty() {
        field(&mut out, "cause", Quoted(&failure.cause));
    }
    field(&mut out, "index", failure.index);
    out + "}\n"
}

/// The moment for which the remaining times are shown.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub cluster: ClusterTime,
    /// Milliseconds since 1970, or 0 for a past moment.
    pub wall: u64,
}

/// Writes the fields that precede the content of a folder.
fn begin_node(out: &mut String, node: &Node, has_value: bool, now: Moment) {
    out.push('{');
    if !node.path.is_root() {
        field(out, "key", Quoted(&node.path.key()));
    }
    match &node.value {
        Some(value) if has_value => field(out, "value", Quoted(value)),
        Some(_) => {}
        None => field(out, "dir", true),
    }
    let Some(expiry) = node.expiry else { return };
    let left = expiry
        .deadline
        .0
        .saturating_sub(now.cluster.0)
        .min(expiry.ttl.seconds.saturating_mul(1000));
    // After a restore or a time without a leader, the node lives longer than was first announced.
    let expected = now.wall.saturating_add(left);
    let is_late = expected.saturating_sub(expiry.ttl.expiration) > LAG_MAX;
    field(
        out,
        "expiration",
        json!(timestamp(if is_late { expected } else { expiry.ttl.expiration })),
    );
    if left > 0 {
        field(out, "ttl", left.div_ceil(1000));
    }
}

fn end_node(out: &mut String, node: &Node) {
    if !node.path.is_root() {
        field(out, "modifiedIndex", node.modified);
        field(out, "createdIndex", node.created);
    }
    out.push('}');
}

pub(super) fn event(event: &Event, omits_nodes: bool) -> String {
    let mut out = String::from("{");
    field(&mut out, "action", json!(event.action));
    let removes = event.action.removes();
    let nodes =
        [("node", Some(&event.node), !removes), ("prevNode", event.previous.as_deref(), true)];
    for (name, node, has_value) in nodes {
        let Some(node) = node.filter(|_| removes || !omits_nodes) else { continue };
        field(&mut out, name, "");
        begin_node(&mut out, node, has_value, Moment { cluster: event.time, wall: 0 });
        end_node(&mut out, node);
    }
    out + "}\n"
}

/// The pieces of the answer to a read.
pub(super) struct Pieces {
    out: String,
    content: Listing,
    /// The nodes that are begun and not ended, each with whether its list of nodes is begun.
    open: Vec<(Arc<Node>, bool)>,
    now: Moment,
}

impl Pieces {
    pub(super) fn new(node: Arc<Node>, content: Listing, now: Moment) -> Self {
        let mut out = String::from(r#"{"action":"get","node":"#);
        begin_node(&mut out, &node, true, now);
        Self { out, content, open: vec![(node, false)], now }
    }

    pub(super) fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    /// Ends the nodes that don't contain the next one.
    fn end_before(&mut self, next: Option<&Path>) {
        while let Some((node, has_list)) =
            self.open.pop_if(|(node, _)| next.is_none_or(|next| !node.path.contains(next)))
        {
            self.out.extend(has_list.then_some(']'));
            end_node(&mut self.out, &node);
        }
    }
}

impl Iterator for Pieces {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        while !self.is_done() && self.out.len() < PIECE_BYTES {
            let Some(node) = self.content.next() else {
                self.end_before(None);
                self.out.push_str("}\n");
                break;
            };
            self.end_before(Some(&node.path));
            let has_list = std::mem::replace(&mut self.open.last_mut()?.1, true);
            self.out.push_str(if has_list { "," } else { r#","nodes":["# });
            begin_node(&mut self.out, &node, true, self.now);
            self.open.push((node, false));
        }
        Some(std::mem::take(&mut self.out)).filter(|piece| !piece.is_empty())
    }
}
