//! The decoders of simple values and of collections.
//!
//! A number or a boolean may be written as a string, because interpolation gives strings.

use std::collections::BTreeMap;

use super::{Decode, Field};
use crate::keys::Key;
use crate::syntax::quantity;
use crate::tree::Value;
use crate::{Bytes, Duration, Error, FileMode, SshKey, Ulimit};

impl Decode for String {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        match &field.node.value {
            Value::Text(text) => Ok(text.clone()),
            Value::Time(time) => Ok(time.go_text()),
            _ => Err(field.mismatch("a string")),
        }
    }
}

impl Decode for bool {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        match field.node.scalar().unwrap_or_default().to_lowercase().as_str() {
            "true" | "yes" | "y" | "on" => Ok(true),
            "false" | "no" | "n" | "off" => Ok(false),
            _ => Err(field.invalid("true or false")),
        }
    }
}

/// Returns a number's digits without an exponent, or a string as it is.
fn digits(field: &Field<'_>) -> String {
    match field.node.value {
        Value::Float(number) => number.to_string(),
        _ => field.node.scalar().unwrap_or_default(),
    }
}

macro_rules! integers {
    ($($type:ty: $expected:literal,)+) => {$(
        impl Decode for $type {
            fn decode(field: &Field<'_>) -> Result<Self, Error> {
                digits(field).parse().ok().ok_or_else(|| field.invalid($expected))
            }
        }
    )+};
}

integers! {
    i64: "a whole number",
    u64: "a whole number, 0 or more",
    u16: "a whole number from 0 to 65535",
}

impl Decode for f64 {
    /// Rounds to the 32 bits that Docker Compose keeps.
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        let short = digits(field).parse::<f32>().ok().filter(|number| number.is_finite());
        let number = short.and_then(|number| number.to_string().parse().ok());
        number.ok_or_else(|| field.invalid("a number such as 0.5"))
    }
}

impl Decode for Bytes {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        quantity::size(&digits(field)).ok_or_else(|| field.invalid("a size such as 512m or 2gb"))
    }
}

impl Decode for Duration {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        let duration = field.node.text().and_then(quantity::duration);
        duration.ok_or_else(|| field.invalid("a duration with a unit, such as 30s or 1m30s"))
    }
}

/// Only the mode of a file system in memory has this type.
impl Decode for u32 {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        FileMode::decode(field).map(|mode| mode.0)
    }
}

impl Decode for FileMode {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        let mode = match &field.node.value {
            Value::Int(number) => u32::try_from(*number).ok(),
            Value::Text(text) => u32::from_str_radix(text, 8).ok(),
            _ => None,
        };
        mode.map(Self).ok_or_else(|| field.invalid("an octal mode such as 0440"))
    }
}

impl Decode for Ulimit {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        if field.node.entries().is_none() {
            return i64::decode(field)
                .map(|n| if n == 0 { Self::default() } else { Self::Single(n) });
        }
        let entries = field.record(&["soft", "hard"])?;
        let limit = |key| match entries.get(key) {
            Some(node) => i64::decode(&field.child(key, node)),
            None => Err(field.node.error(format!("{field} lacks the key `{key}`; add it"))),
        };
        Ok(Self::Pair { soft: limit("soft")?, hard: limit("hard")? })
    }

    fn list_keys(path: &str, table: &mut Vec<Key>) {
        table.push(Key::new(path, "soft", "The limit in force."));
        table.push(Key::new(path, "hard", "The value up to which a process may raise its limit."));
    }
}

impl Decode for SshKey {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        let path = super::special::text_or_null(field)?;
        Ok(Self { id: field.key.to_owned(), path })
    }
}

impl<T: Decode> Decode for Option<T> {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        T::decode(field).map(Some)
    }

    fn list_keys(path: &str, table: &mut Vec<Key>) {
        T::list_keys(path, table);
    }
}

impl<T: Decode> Decode for Vec<T> {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        field.list(T::decode)
    }

    fn list_keys(path: &str, table: &mut Vec<Key>) {
        T::list_keys(&format!("{path}[]"), table);
    }
}

impl<T: Decode> Decode for BTreeMap<String, T> {
    fn decode(field: &Field<'_>) -> Result<Self, Error> {
        field.map(T::decode)
    }

    fn list_keys(path: &str, table: &mut Vec<Key>) {
        T::list_keys(&format!("{path}.*"), table);
    }
}
