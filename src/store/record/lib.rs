//! How a record becomes the value of a key.
//!
//! This is a crate of its own, so that code without I/O can read records. `client` exports its items.
//!
//! Records are JSON, so that programs of two versions can share them: a reader ignores the fields that it
//! doesn't know, and a writer keeps them. A type needs no field for this. What the stored text has and the
//! decoded record lacks is unknown, and goes into the new text.
//!
//! An item of a list has no name, so it keeps its unknown fields only while it is unchanged. A type whose
//! items change collects them in a field with `#[serde(flatten)]`. A renamed field must not use
//! `#[serde(alias)]`, because the old name would be kept beside the new one.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// A value that a `client::Collection` can store. Each type with serde's traits is one.
pub trait Record: Sized {
    /// Reads a stored value.
    ///
    /// # Errors
    ///
    /// If the value has another form, probably that of a later version.
    fn decode(stored: &Bytes) -> Result<Self, UnknownRecord>;

    /// The value to store. `replaced` is the value that is stored now.
    fn encode(&self, replaced: Option<&Bytes>) -> Bytes;
}

/// A stored value that this version can't read.
#[derive(Debug, thiserror::Error)]
#[error("a newer version wrote the record: {0}")]
pub struct UnknownRecord(#[from] serde_json::Error);

/// A record that is stored as it is, such as a plain name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Raw(pub Bytes);

impl Raw {
    /// The stored form of another record.
    pub fn of(record: &impl Record) -> Self {
        Self(record.encode(None))
    }
}

impl Record for Raw {
    fn decode(stored: &Bytes) -> Result<Self, UnknownRecord> {
        Ok(Self(stored.clone()))
    }

    fn encode(&self, _: Option<&Bytes>) -> Bytes {
        self.0.clone()
    }
}

impl<T: Serialize + DeserializeOwned> Record for T {
    fn decode(stored: &Bytes) -> Result<Self, UnknownRecord> {
        Ok(serde_json::from_slice(stored)?)
    }

    fn encode(&self, replaced: Option<&Bytes>) -> Bytes {
        let json = |record: &T| serde_json::to_value(record).expect("a record can be JSON");
        let mut new = json(self);
        if let Some(replaced) = replaced
            && let (Ok(stored), Ok(known)) = (Value::decode(replaced), T::decode(replaced))
        {
            keep_unknown(&mut new, stored, &json(&known));
        }
        new.to_string().into()
    }
}

/// Adds to `new` what `stored` has and `known` lacks. `known` is `stored` as this version writes it.
fn keep_unknown(new: &mut Value, stored: Value, known: &Value) {
    match (new, stored, known) {
        (Value::Object(new), Value::Object(stored), Value::Object(known)) => {
            for (name, stored) in stored {
                match (new.get_mut(&name), known.get(&name)) {
                    (Some(new), Some(known)) => keep_unknown(new, stored, known),
                    (None, None) => drop(new.insert(name, stored)),
                    _ => {} // the writer has added or removed it
                }
            }
        }
        (Value::Array(new), Value::Array(stored), Value::Array(known))
            if stored.len() == known.len() =>
        {
            // A set may have another order after decoding, so an item must also fit what is stored.
            let pairs = known.iter().zip(stored);
            let mut extended: Vec<_> = pairs.filter(|(known, it)| extends(it, known)).collect();
            for item in new {
                if let Some(at) = extended.iter().position(|(known, _)| *known == item) {
                    let (known, stored) = extended.remove(at);
                    keep_unknown(item, stored, known);
                }
            }
        }
        _ => {}
    }
}

/// Whether `stored` differs from `known`, but in no plain value that both have.
fn extends(stored: &Value, known: &Value) -> bool {
    let fits = |(name, known): (&String, &Value)| {
        known.is_object() || known.is_array() || stored.get(name).is_none_or(|it| it == known)
    };
    stored != known && known.as_object().is_none_or(|known| known.iter().all(fits))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Project {
        #[serde(skip_serializing_if = "Option::is_none")]
        owner: Option<String>,
        services: BTreeMap<String, Port>,
        ports: Vec<Port>,
    }

    #[derive(Serialize, Deserialize)]
    struct Port {
        number: u16,
    }

    #[test]
    fn unknown_fields_survive_and_removed_ones_do_not() {
        let stored = Bytes::from(
            r#"{"owner":"a","later":1,"services":{"web":{"number":80,"tls":true},"db":{"number":5}},
                "ports":[{"number":1,"udp":true},{"number":2,"udp":false}]}"#,
        );
        let mut project = Project::decode(&stored).unwrap();
        project.owner = None;
        project.services.remove("db");
        project.services.insert("web".to_owned(), Port { number: 81 });
        project.ports[0] = Port { number: 3 };
        project.ports.reverse();
        let expected = r#"{"services":{"web":{"number":81,"tls":true}},"ports":[{"number":2,"udp":false},{"number":3}],"later":1}"#;
        assert_eq!(project.encode(Some(&stored)), expected);
    }

    #[test]
    fn a_record_without_unknown_fields_has_the_bytes_of_serde() {
        let project = Project { owner: Some("a".to_owned()), ..Project::default() };
        let plain = Bytes::from(serde_json::to_vec(&project).unwrap());
        for replaced in [None, Some(&plain), Some(&Bytes::from("no JSON"))] {
            assert_eq!(project.encode(replaced), plain);
        }
    }
}
