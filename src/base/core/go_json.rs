//! Takes the fields of a JSON object one by one, as Go decodes an object into a struct: names match
//! without regard to case, unknown fields are errors, and errors have Go's texts.
#![expect(clippy::missing_errors_doc, reason = "a method fails if its field has another type")]

use std::collections::BTreeMap;

use serde_json::Value;

use crate::go_format::{self, GoError};

/// An object whose fields are taken one by one. Call [`Fields::finish`] at the end: it fails if the
/// object has a field that was not taken.
pub struct Fields<'a> {
    fields: Vec<(&'a str, &'a Value, bool)>,
    same: fn(&str, &str) -> bool,
}

impl<'a> Fields<'a> {
    /// Reads the fields of `value`, which must be an object or `null`. Names match as in a
    /// configuration file: case and underscores are ignored. `go_type` is the name of the type in
    /// Go's error text.
    pub fn of(value: &'a Value, go_type: &str) -> Result<Self, GoError> {
        match value {
            Value::Object(map) => {
                let fields = map.iter().map(|(name, value)| (name.as_str(), value, false));
                Ok(Self { fields: fields.collect(), same: same_name })
            }
            Value::Null => Ok(Self { fields: Vec::new(), same: same_name }),
            other => Err(wrong_value(other, go_type)),
        }
    }

    /// Like [`Fields::of`], for objects that don't occur in configuration files: names match
    /// without regard to case, but underscores count.
    pub fn plain(value: &'a Value, go_type: &str) -> Result<Self, GoError> {
        Self::of(value, go_type).map(|fields| Self { same: str::eq_ignore_ascii_case, ..fields })
    }

    /// Whether the object has the field, even as `null`.
    pub fn has(&self, name: &str) -> bool {
        self.fields.iter().any(|(field, _, _)| (self.same)(field, name))
    }

    /// Takes all fields with this name and returns the value of the last one. Returns `None` if
    /// there is no such field, or if that value is `null`.
    pub fn take(&mut self, name: &str) -> Option<&'a Value> {
        let mut found = None;
        for (field, value, taken) in &mut self.fields {
            if (self.same)(field, name) {
                *taken = true;
                found = (!value.is_null()).then_some(*value);
            }
        }
        found
    }

    /// Takes a string. Returns an empty string if the field is absent.
    pub fn string(&mut self, name: &str) -> Result<String, GoError> {
        self.take(name).map_or(Ok(String::new()), |value| to_string(value, name))
    }

    /// Takes a boolean. Returns `false` if the field is absent.
    pub fn boolean(&mut self, name: &str) -> Result<bool, GoError> {
        match self.take(name) {
            None => Ok(false),
            Some(Value::Bool(truth)) => Ok(*truth),
            Some(other) => Err(mismatch(other, name, "bool")),
        }
    }

    /// Takes an integer. Returns `None` if the field is absent.
    pub fn integer(&mut self, name: &str) -> Result<Option<i64>, GoError> {
        match self.take(name) {
            None => Ok(None),
            Some(value @ Value::Number(number)) => {
                let integer = number.as_i64().or_else(|| is_minus_zero(number).then_some(0));
                integer.map(Some).ok_or_else(|| mismatch(value, name, "int"))
            }
            Some(other) => Err(mismatch(other, name, "int")),
        }
    }

    /// Takes an unsigned integer of 64 bits. Returns 0 if the field is absent.
    pub fn unsigned(&mut self, name: &str) -> Result<u64, GoError> {
        match self.take(name) {
            None => Ok(0),
            Some(value @ Value::Number(number)) => {
                number.as_u64().ok_or_else(|| mismatch(value, name, "uint64"))
            }
            Some(other) => Err(mismatch(other, name, "uint64")),
        }
    }

    /// Takes a list of strings. Returns `None` if the field is absent.
    pub fn strings(&mut self, name: &str) -> Result<Option<Vec<String>>, GoError> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::Array(items)) => {
                items.iter().map(|item| to_string(item, name)).collect::<Result<_, _>>().map(Some)
            }
            Some(other) => Err(mismatch(other, name, "[]string")),
        }
    }

    /// Takes a map from strings to strings. Returns an empty map if the field is absent.
    pub fn string_map(&mut self, name: &str) -> Result<BTreeMap<String, String>, GoError> {
        match self.take(name) {
            None => Ok(BTreeMap::new()),
            Some(Value::Object(map)) => {
                map.iter().map(|(key, value)| Ok((key.clone(), to_string(value, name)?))).collect()
            }
            Some(other) => Err(mismatch(other, name, "map[string]string")),
        }
    }

    /// Takes a list of values. Returns an empty list if the field is absent.
    pub fn list(&mut self, name: &str) -> Result<&'a [Value], GoError> {
        self.optional_list(name).map(Option::unwrap_or_default)
    }

    /// Takes a list of values. Returns `None` if the field is absent.
    pub fn optional_list(&mut self, name: &str) -> Result<Option<&'a [Value]>, GoError> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::Array(items)) => Ok(Some(items)),
            Some(other) => Err(mismatch(other, name, "slice")),
        }
    }

    /// Takes a duration and returns it in nanoseconds, or 0 if the field is absent. The value is a
    /// text such as `10s`, or a number of nanoseconds, whose fraction is dropped.
    pub fn duration_nanos(&mut self, name: &str) -> Result<i64, GoError> {
        match self.take(name) {
            None => Ok(0),
            Some(Value::String(text)) => go_format::parse_duration_nanos(text),
            Some(Value::Number(number)) => Ok(go_format::integer_part(number)),
            Some(other) => Err(mismatch(other, name, "time.Duration")),
        }
    }

    /// Takes fields that are accepted but have no effect, such as those of later versions of
    /// Consul.
    pub fn ignore(&mut self, names: &[&str]) {
        for name in names {
            self.take(name);
        }
    }

    /// Takes fields that name a peer, a partition or a namespace. There are no such places, so this fails unless
    /// each is empty or the default. Otherwise a request would reach a local record of the same name.
    pub fn refuse_places(&mut self, names: &[&str]) -> Result<(), GoError> {
        for name in names {
            let place = self.string(name)?;
            let is_default = place == "default" && matches!(*name, "Partition" | "Namespace");
            if !place.is_empty() && !is_default {
                let place = go_format::quoted(&place);
                return Err(GoError::Invalid(format!("{name} {place} is not supported")));
            }
        }
        Ok(())
    }

    /// Fails if a field was not taken. The error names the first such field.
    pub fn finish(&self) -> Result<(), GoError> {
        match self.fields.iter().find(|(_, _, taken)| !taken) {
            Some((name, _, _)) => Err(GoError::UnknownField((*name).to_owned())),
            None => Ok(()),
        }
    }
}

/// Whether the number is `-0`: Go reads it as an integer, `serde_json` as a float.
fn is_minus_zero(number: &serde_json::Number) -> bool {
    number.as_f64().is_some_and(|number| number.to_bits() == (-0.0_f64).to_bits())
}

fn to_string(value: &Value, name: &str) -> Result<String, GoError> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Null => Ok(String::new()),
        other => Err(mismatch(other, name, "string")),
    }
}

/// Go's name for the kind of a JSON value.
fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// Go's error for a body, or an item of a list in it, that has the wrong type.
pub fn wrong_value(value: &Value, go_type: &str) -> GoError {
    GoError::Invalid(format!(
        "json: cannot unmarshal {} into Go value of type {go_type}",
        kind(value)
    ))
}

/// Go's error for a field that has the wrong type.
pub fn mismatch(value: &Value, name: &str, wanted: &str) -> GoError {
    let found = match value {
        Value::Number(number) if wanted != "string" && wanted != "bool" => {
            format!("number {number}")
        }
        other => kind(other).to_owned(),
    };
    GoError::Mismatch { found, owner: "", field: name.to_owned(), wanted: wanted.to_owned() }
}

/// Whether two names are equal, ignoring case and underscores.
pub fn same_name(field: &str, name: &str) -> bool {
    let plain = |text: &'_ str| -> Vec<u8> {
        text.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase()).collect()
    };
    field == name || plain(field) == plain(name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_match_without_case_and_unknown_fields_are_errors() {
        let value = json!({"NAME": "x", "enable_tag_override": true, "Bogus": 1});
        let mut fields = Fields::of(&value, "T").unwrap();
        assert_eq!(fields.string("Name"), Ok("x".to_owned()));
        assert_eq!(fields.boolean("EnableTagOverride"), Ok(true));
        assert_eq!(fields.finish(), Err(GoError::UnknownField("Bogus".to_owned())));
    }

    #[test]
    fn wrong_types_have_gos_texts() {
        let value = json!({"Name": 5, "Port": "80", "T": "x", "Empty": "", "Zero": -0.0, "N": 1.5});
        let mut fields = Fields::of(&value, "T").unwrap();
        assert_eq!(
            fields.string("Name").unwrap_err().to_string(),
            "json: cannot unmarshal number into Go struct field .Name of type string"
        );
        assert_eq!(
            fields.integer("Port").unwrap_err().to_string(),
            "json: cannot unmarshal string into Go struct field .Port of type int"
        );
        assert_eq!(
            fields.duration_nanos("T"),
            Err(GoError::Invalid("time: invalid duration \"x\"".to_owned()))
        );
        let empty = fields.duration_nanos("Empty");
        assert_eq!(empty, Err(GoError::Invalid("time: invalid duration \"\"".to_owned())));
        assert_eq!((fields.integer("Zero"), fields.duration_nanos("N")), (Ok(Some(0)), Ok(1)));
        let Err(text) = Fields::of(&json!([]), "structs.RegisterRequest") else {
            panic!("an array is no object")
        };
        assert_eq!(
            text.to_string(),
            "json: cannot unmarshal array into Go value of type structs.RegisterRequest"
        );
    }
}
