//! What a watch reads from the HTTP API and how its answer is shown. The watches of the agent and
//! the command `watch` share these rules.

use serde_json::{Map, Value};

/// The order in which Consul's client writes the fields of a key.
const KEY_FIELDS: [&str; 7] =
    ["Key", "CreateIndex", "ModifyIndex", "LockIndex", "Flags", "Value", "Session"];

/// What to watch, as the user describes it. Unused fields are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WatchTarget {
    /// `key`, `keyprefix`, `services`, `nodes`, `service`, `checks`, `event` or `agent_service`.
    pub kind: String,
    /// For type `key`.
    pub key: String,
    /// For type `keyprefix`.
    pub prefix: String,
    /// For types `service` and `checks`.
    pub service: String,
    /// For type `service`: show only instances with all of these tags.
    pub tags: Vec<String>,
    /// For type `service`: show only instances whose checks pass.
    pub passing_only: bool,
    /// For type `checks`.
    pub state: String,
    /// For type `event`.
    pub name: String,
    /// For type `agent_service`: the id of a service of this agent.
    pub service_id: String,
    /// A filter expression, for types `services`, `nodes`, `service` and `checks`.
    pub filter: String,
    /// The datacenter to ask.
    pub datacenter: String,
    /// True if any server may answer from its own state.
    pub stale: bool,
}

/// What to read from the HTTP API, and how to show it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WatchView {
    /// The path below `/v1/`, without the name.
    pub route: &'static str,
    /// The name at the end of the path (a key, service, state or id), not encoded; may be empty.
    pub name: String,
    /// Query parameters, not encoded.
    pub query: Vec<(&'static str, String)>,
    /// True to show only the first key-value pair.
    pub one_key: bool,
    /// True for key-value pairs, where 404 means that there are none.
    pub keys: bool,
    /// How a new answer is recognized.
    pub mark: WatchCursor,
}

/// How a new answer is recognized.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum WatchCursor {
    /// By its index, which grows.
    #[default]
    Index,
    /// By the index of the last event, which may be lower than in the previous answer.
    Event,
    /// By a hash of the answer.
    Hash,
}

/// Why a [`WatchTarget`] describes no request. The texts are Consul's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// The type needs the field with this name.
    #[error("Must specify a single {0} to watch")]
    Missing(&'static str),
    /// The type takes no filter.
    #[error("Invalid parameters: [filter]")]
    UnexpectedFilter,
    /// Checks are selected either by their service or by their state.
    #[error("Cannot specify service and state")]
    ServiceAndState,
    /// There is no type with this name.
    #[error("Unsupported watch type: {0}")]
    UnknownKind(String),
}

impl WatchTarget {
    /// Translates the target to a request.
    ///
    /// # Errors
    ///
    /// A required field is missing, or two exclude each other. The text is Consul's.
    ///
    /// Source: Consul, "Watches".
    pub fn to_view(&self) -> Result<WatchView, WatchError> {
        let mut view = self.plain_view()?;
        if !self.filter.is_empty() {
            if !["services", "nodes", "service", "checks"].contains(&self.kind.as_str()) {
                return Err(WatchError::UnexpectedFilter);
            }
            view.query.push(("filter", self.filter.clone()));
        }
        if !self.datacenter.is_empty() {
            view.query.push(("dc", self.datacenter.clone()));
        }
        if self.stale {
            view.query.push(("stale", String::new()));
        }
        Ok(view)
    }

    fn plain_view(&self) -> Result<WatchView, WatchError> {
        let named = |route: &'static str, name: &str| WatchView {
            route,
            name: name.to_owned(),
            ..WatchView::default()
        };
        let plain = |route| named(route, "");
        // Consul's client removes a slash before a key, too.
        let of_keys = |key: &str| named("kv/", key.strip_prefix('/').unwrap_or(key));
        Ok(match self.kind.as_str() {
            "key" if self.key.is_empty() => return Err(WatchError::Missing("key")),
            "key" => WatchView { one_key: true, keys: true, ..of_keys(&self.key) },
            "keyprefix" if self.prefix.is_empty() => return Err(WatchError::Missing("prefix")),
            "keyprefix" => WatchView {
                query: vec![("recurse", String::new())],
                keys: true,
                ..of_keys(&self.prefix)
            },
            "services" => plain("catalog/services"),
            "nodes" => plain("catalog/nodes"),
            "service" if self.service.is_empty() => return Err(WatchError::Missing("service")),
            "service" => {
                let mut query: Vec<_> = self.tags.iter().map(|tag| ("tag", tag.clone())).collect();
                if self.passing_only {
                    query.push(("passing", "1".to_owned()));
                }
                WatchView { query, ..named("health/service/", &self.service) }
            }
            "checks" if !self.service.is_empty() && !self.state.is_empty() => {
                return Err(WatchError::ServiceAndState);
            }
            "checks" if !self.service.is_empty() => named("health/checks/", &self.service),
            "checks" if self.state.is_empty() => plain("health/state/any"),
            "checks" => named("health/state/", &self.state),
            "event" => WatchView {
                query: match self.name.as_str() {
                    "" => Vec::new(),
                    name => vec![("name", name.to_owned())],
                },
                mark: WatchCursor::Event,
                ..plain("event/list")
            },
            "agent_service" => {
                WatchView { mark: WatchCursor::Hash, ..named("agent/service/", &self.service_id) }
            }
            other => return Err(WatchError::UnknownKind(other.to_owned())),
        })
    }
}

impl WatchView {
    /// True if an answer with this status means an empty result instead of an error.
    pub fn is_empty_result(&self, status: u16) -> bool {
        status == 404 && self.keys
    }

    /// Converts an answer to the value that is shown. `known` is the index of the previous answer.
    pub fn show(&self, mut value: Value, known: u64) -> Value {
        if self.keys {
            value.as_array_mut().into_iter().flatten().for_each(order_fields);
        }
        if let Some(events) = value.as_array_mut().filter(|_| self.mark == WatchCursor::Event) {
            drop_known(events, known);
        }
        if self.one_key {
            value = value.get_mut(0).map_or(Value::Null, Value::take);
        }
        value
    }
}

/// Removes the events that were already in the previous answer: all up to the one with this index.
/// If no event has this index, all events are new.
fn drop_known(events: &mut Vec<Value>, index: u64) {
    let is_known = |event: &Value| {
        let id = event["ID"].as_str().and_then(|id| id.parse::<uuid::Uuid>().ok());
        let halves = id.map(|id| id.as_u64_pair());
        halves.is_some_and(|(high, low)| high ^ low == index)
    };
    if let Some(place) = events.iter().rposition(is_known) {
        events.drain(..=place);
    }
}

fn order_fields(pair: &mut Value) {
    let mut ordered = Map::new();
    for name in KEY_FIELDS {
        let value = pair.get(name).cloned();
        let absent = if name == "Session" { Value::from("") } else { Value::Null };
        ordered.insert(name.to_owned(), value.unwrap_or(absent));
    }
    *pair = Value::Object(ordered);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Index 7 is calculated from the id of the second event.
    #[test]
    fn only_new_events_are_shown() {
        let view = WatchView { mark: WatchCursor::Event, ..WatchView::default() };
        let events = serde_json::json!([
            {"ID": "00000000-0000-0001-0000-000000000001"},
            {"ID": "00000000-0000-0001-0000-000000000006"},
            {"ID": "00000000-0000-0001-0000-000000000009"},
        ]);
        assert_eq!(view.show(events.clone(), 99), events);
        let last = serde_json::json!([{"ID": "00000000-0000-0001-0000-000000000009"}]);
        assert_eq!(view.show(events, 7), last);
    }
}
