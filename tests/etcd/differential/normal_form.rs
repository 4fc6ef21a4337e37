//! Removes from an answer what two correct servers may answer differently.

use serde_json::{Value, json};

/// These fields have to be present on both sides or on neither, but their values are a cluster's own.
const OWN_VALUES: [&str; 4] = ["cluster_id", "member_id", "raft_term", "token"];
/// etcd returns these in the order of a hash table or of deadlines.
const UNORDERED: [&str; 2] = ["keys", "leases"];

pub(super) fn normalize(answer: &mut Value) {
    // The remaining time of a lease depends on the moment of the question.
    let (remaining, granted) = (number(&answer["TTL"]), number(&answer["grantedTTL"]));
    if granted > 0 && (granted / 2..=granted).contains(&remaining) {
        answer["TTL"] = json!("most of it");
    }
    match answer {
        Value::Array(all) => all.iter_mut().for_each(normalize),
        Value::Object(fields) => {
            for (name, value) in fields {
                match value {
                    _ if OWN_VALUES.contains(&name.as_str()) => *value = json!("*"),
                    Value::Array(all) if UNORDERED.contains(&name.as_str()) => {
                        all.sort_by_key(Value::to_string);
                    }
                    _ => normalize(value),
                }
            }
        }
        _ => {}
    }
}

/// A field of 64 bits, which JSON has as a string, and leaves out if it is 0.
pub(super) fn number(field: &Value) -> i64 {
    field.as_str().and_then(|text| text.parse().ok()).unwrap_or(0)
}
