//! How a record stores a [`Reason`] or a [`Sentence`].
//!
//! The field keeps the plain text that earlier releases read. A second field, `NAME_details`, has what they don't know. For a map
//! of reasons, it is a map with the same keys.
//!
//! ```json
//! "blocked": {"web": "web-1 can't start: no such file"},
//! "blocked_details": {"web": {"before_error": "web-1 can't start: ", "kind": {"failed": "…"}}}
//! ```
//!
//! A field gets this form with `#[serde(flatten, with = "stored::NAME")]`, where `NAME` is its name in JSON.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::sentence::{Reason, Sentence};
use crate::records::RolloutStatus;

const BEFORE_ERROR: &str = "before_error";
const KIND: &str = "kind";

type Details = Map<String, Value>;

/// A value that has more than the text which it serializes.
pub(crate) trait Detailed {
    /// What is stored beside the text. It is empty if there is nothing.
    fn details(&self) -> Details;

    /// Takes stored details. Those that can't be read are ignored, because the text is enough to go on.
    fn add_details(&mut self, details: &Value);
}

impl Detailed for Sentence {
    fn details(&self) -> Details {
        self.before_error()
            .map(|before| (BEFORE_ERROR.to_owned(), before.into()))
            .into_iter()
            .collect()
    }

    fn add_details(&mut self, details: &Value) {
        if let Some(before) = details[BEFORE_ERROR].as_str() {
            self.mark_error_after(before);
        }
    }
}

impl<Kind: Serialize + DeserializeOwned> Detailed for Reason<Kind> {
    fn details(&self) -> Details {
        let mut details = self.sentence.details();
        if let Some(Ok(kind)) = self.kind.as_ref().map(serde_json::to_value) {
            details.insert(KIND.to_owned(), kind);
        }
        details
    }

    fn add_details(&mut self, details: &Value) {
        self.sentence.add_details(details);
        self.kind = Kind::deserialize(&details[KIND]).ok();
    }
}

impl<T: Detailed> Detailed for Option<T> {
    fn details(&self) -> Details {
        self.as_ref().map_or_default(T::details)
    }

    fn add_details(&mut self, details: &Value) {
        if let Some(value) = self {
            value.add_details(details);
        }
    }
}

impl<T: Detailed> Detailed for BTreeMap<String, T> {
    fn details(&self) -> Details {
        let all = self.iter().map(|(name, value)| (name, value.details()));
        let filled = all.filter(|(_, details)| !details.is_empty());
        filled.map(|(name, details)| (name.clone(), details.into())).collect()
    }

    fn add_details(&mut self, details: &Value) {
        for (name, value) in self {
            value.add_details(&details[name]);
        }
    }
}

/// The result of a rollout check, with the id of that check.
impl Detailed for (u64, RolloutStatus) {
    fn details(&self) -> Details {
        if let RolloutStatus::Failed(why) = &self.1 { why.details() } else { Details::new() }
    }

    fn add_details(&mut self, details: &Value) {
        if let RolloutStatus::Failed(why) = &mut self.1 {
            why.add_details(details);
        }
    }
}

/// Makes a module for serde's `with` for each field, because serde tells such a module nothing of its field.
macro_rules! fields {
    ($($module:ident: $name:literal, $details:literal;)*) => {$(
        pub(crate) mod $module {
            use serde::ser::SerializeMap as _;
            use serde::{Deserialize, Deserializer, Serialize, Serializer};

            use super::Detailed;

            pub(crate) fn serialize<T, S>(value: &T, serializer: S) -> Result<S::Ok, S::Error>
            where
                T: Detailed + Serialize,
                S: Serializer,
            {
                let mut fields = serializer.serialize_map(None)?;
                fields.serialize_entry($name, value)?;

                let details = value.details();
                if !details.is_empty() {
                    fields.serialize_entry($details, &details)?;
                }
                fields.end()
            }

            pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
            where
                T: Detailed + Default + Deserialize<'de>,
                D: Deserializer<'de>,
            {
                #[derive(Deserialize)]
                struct Fields<T> {
                    #[serde(rename = $name, default)]
                    value: T,
                    #[serde(rename = $details, default)]
                    details: serde_json::Value,
                }

                let Fields::<T> { mut value, details } = Fields::deserialize(deserializer)?;
                value.add_details(&details);
                Ok(value)
            }
        }
    )*};
}

fields! {
    blocked: "blocked", "blocked_details";
    failure: "failure", "failure_details";
    hold: "hold", "hold_details";
    reason: "reason", "reason_details";
    stuck: "stuck", "stuck_details";
    text: "text", "text_details";
    unplaced: "unplaced", "unplaced_details";
    verdict: "verdict", "verdict_details";
    waiting: "waiting", "waiting_details";
    why: "why", "why_details";
}

/// Redacts those fields of a JSON object whose details mark the error of a host.
pub(crate) fn redact_fields(fields: &mut Map<String, Value>) {
    let marked = fields.iter().filter_map(|(name, details)| {
        Some((name.strip_suffix("_details")?.to_owned(), details.clone()))
    });
    for (name, details) in Vec::from_iter(marked) {
        if let Some(field) = fields.get_mut(&name) {
            redact(field, &details);
        }
    }
}

fn redact(field: &mut Value, details: &Value) {
    match field {
        Value::String(text) => {
            let mut sentence = Sentence::from(text.as_str());
            sentence.add_details(details);
            *text = sentence.redacted();
        }
        Value::Array(items) => items.iter_mut().for_each(|item| redact(item, details)),
        Value::Object(items) => {
            // A map of reasons has details for each key. A variant around one sentence has those of the sentence.
            for (name, item) in items {
                let is_of_sentence = details[BEFORE_ERROR].is_string();
                redact(item, if is_of_sentence { details } else { &details[name] });
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
