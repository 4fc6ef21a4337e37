//! The values that one source sets, by option.
//!
//! Each source (the defaults, `-dev`, a file, the flags) becomes a [`Layer`]. Its values are
//! checked against the option table when the layer is made, so that an error can name the source.
//! Merging the layers in their order gives the configuration.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

pub use base::config_error::ConfigError;
use base::config_error::Mistake;
use base::go_format::parse_bool;
use serde_json::{Map, Value, json};

use super::definitions::{self, Definition};
use super::duration;
use super::option_table::DEV;
use super::options::{Kind, OPTIONS, Setting, find, is_section};
use super::watches;

/// Values by option. Each has the type that the option table requires.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Layer(BTreeMap<&'static str, Value>);

impl Layer {
    /// The defaults of the option table.
    pub(super) fn defaults() -> Self {
        let mut layer = Self::default();
        for setting in OPTIONS.iter().filter(|setting| !setting.default.is_empty()) {
            layer
                .set_text(setting, setting.default)
                .expect("the defaults of the option table are valid");
        }
        layer
    }

    /// The values that `-dev` sets.
    pub(super) fn dev() -> Self {
        let mut layer = Self::default();
        for (key, text) in DEV {
            let setting = find(key).expect("-dev sets only options of the table");
            layer.set_text(setting, text).expect("the values of -dev are valid");
        }
        layer
    }

    /// Reads the root object of a file. The error names every unknown key.
    ///
    /// `service` becomes the last entry of `services`, and `check` the last entry of `checks`.
    /// Source: observed behaviour of Consul.
    pub(super) fn read(root: &Value) -> Result<Self, ConfigError> {
        let Value::Object(map) = root else {
            return Err(ConfigError::new("expected an object at the top"));
        };
        let mut layer = Self::default();
        let mut unknown = Vec::new();
        layer.read_section("", map, &mut unknown)?;
        for (one, many) in [("service", "services"), ("check", "checks")] {
            if let Some(last) = layer.0.remove(one) {
                layer.add(find(many).expect("an option of the table"), last);
            }
        }
        let unknown: Vec<_> =
            unknown.iter().map(|key| format!("invalid config key {key}")).collect();
        if unknown.is_empty() {
            return Ok(layer);
        }
        Err(ConfigError::new(unknown.join(", ")).of(Mistake::UnknownKey))
    }

    fn read_section(
        &mut self,
        path: &str,
        map: &Map<String, Value>,
        unknown: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        for (name, value) in map {
            if name.starts_with("//") || value.is_null() {
                continue;
            }
            let key = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
            match find(&key).filter(|_| !is_section(&key)) {
                Some(setting) => self.add(setting, check_value(setting, value, unknown)?),
                None if is_section(&key) => match as_single(&key, value)? {
                    Value::Object(map) => self.read_section(&key, map, unknown)?,
                    other => return Err(not_a_map(&key, other)),
                },
                // The row of a section says what happens to its keys that have none.
                None => match find(path) {
                    Some(section) => self.add(section, serde_json::json!({name: value})),
                    None => unknown.push(key),
                },
            }
        }
        Ok(())
    }

    /// Separates the lists from all other values, and returns the lists first.
    pub(super) fn split_lists(self) -> (Self, Self) {
        let (lists, rest) = self.0.into_iter().partition(|(_, value)| value.is_array());
        (Self(lists), Self(rest))
    }

    /// Sets an option from text, such as the value of a flag.
    pub(super) fn set_text(
        &mut self,
        setting: &'static Setting,
        text: &str,
    ) -> Result<(), ConfigError> {
        let value =
            match setting.kind {
                Kind::Switch => Value::Bool(parse_bool(text).ok_or_else(|| {
                    ConfigError::new(format!("invalid value {text:?}: expected true or false"))
                })?),
                Kind::Number(..) => Value::from(text.parse::<i64>().map_err(|error| {
                    ConfigError::new(format!("invalid value {text:?}: {error}"))
                })?),
                Kind::Map | Kind::DurationMap => {
                    let (name, value) = text.split_once(':').unwrap_or((text, ""));
                    Value::Object(Map::from_iter([(name.to_owned(), Value::from(value))]))
                }
                Kind::List => Value::Array(vec![Value::from(text)]),
                Kind::Text | Kind::Duration | Kind::Definitions | Kind::Watches | Kind::Any => {
                    Value::from(text)
                }
            };
        self.add(setting, check_value(setting, &value, &mut Vec::new())?);
        Ok(())
    }

    /// Merges `over` into this layer: lists are appended, maps merged, all other values replaced.
    pub(super) fn merge(&mut self, over: Self) {
        for (key, value) in over.0 {
            self.add(find(key).expect("a layer holds only options of the table"), value);
        }
    }

    fn add(&mut self, setting: &'static Setting, value: Value) {
        match (self.0.get_mut(setting.key), value) {
            (Some(Value::Array(old)), Value::Array(new)) => old.extend(new),
            (Some(Value::Object(old)), Value::Object(new)) => old.extend(new),
            (_, value) => drop(self.0.insert(setting.key, value)),
        }
    }

    /// Every option that is set, with its row of the table.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&'static Setting, &Value)> {
        self.0.iter().map(|(key, value)| {
            (find(key).expect("a layer holds only options of the table"), value)
        })
    }

    pub(super) fn get(&self, key: &str) -> Option<&Value> {
        self.0.get(key)
    }

    pub(super) fn text(&self, key: &str) -> &str {
        self.get(key).and_then(Value::as_str).unwrap_or_default()
    }

    pub(super) fn switch(&self, key: &str) -> bool {
        self.get(key).and_then(Value::as_bool).unwrap_or_default()
    }

    pub(super) fn number(&self, key: &str) -> i64 {
        self.get(key).and_then(Value::as_i64).unwrap_or_default()
    }

    /// A count, or `default` for a negative value.
    pub(super) fn count_or(&self, key: &str, default: u64) -> u64 {
        u64::try_from(self.number(key)).unwrap_or(default)
    }

    /// A count. The option table allows no negative value for it.
    pub(super) fn count(&self, key: &str) -> usize {
        usize::try_from(self.number(key)).expect("the option table allows no negative value")
    }

    pub(super) fn duration(&self, key: &str) -> Duration {
        duration::parse(self.text(key)).expect("a layer holds only valid durations")
    }

    /// A duration that must not be zero.
    pub(super) fn positive_duration(&self, key: &str) -> Result<Duration, ConfigError> {
        match self.duration(key) {
            Duration::ZERO => Err(ConfigError::new(format!("{key} must be above 0s"))),
            duration => Ok(duration),
        }
    }

    /// A path, or `None` for an empty text.
    pub(super) fn path(&self, key: &str) -> Option<PathBuf> {
        Some(self.text(key)).filter(|text| !text.is_empty()).map(PathBuf::from)
    }

    pub(super) fn list(&self, key: &str) -> Vec<String> {
        let items = self.get(key).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        items.iter().filter_map(Value::as_str).map(str::to_owned).collect()
    }

    pub(super) fn map(&self, key: &str) -> BTreeMap<String, String> {
        let entries = self.get(key).and_then(Value::as_object).into_iter().flatten();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        entries.map(|(name, value)| (name.clone(), text(value))).collect()
    }

    pub(super) fn watches(&self) -> Vec<Value> {
        self.get("watches").and_then(Value::as_array).cloned().unwrap_or_default()
    }

    /// Adds the name of the file to each definition of a service or a check, as `[file, fields]`.
    /// The meaning of definitions is checked after the files have been merged, and the errors name
    /// the file.
    pub(super) fn with_file(mut self, file: &str) -> Self {
        for key in ["services", "checks"] {
            let list = self.0.get_mut(key).and_then(Value::as_array_mut);
            for fields in list.into_iter().flatten() {
                *fields = json!([file, fields.take()]);
            }
        }
        self
    }

    /// The definitions under `services` or `checks` in a layer [with files](Self::with_file).
    pub(super) fn definitions(&self, key: &str) -> Vec<Definition> {
        let list = self.get(key).and_then(Value::as_array);
        let definition = |pair: &Value| Definition {
            file: pair[0].as_str().unwrap_or_default().to_owned(),
            fields: pair[1].clone(),
        };
        list.into_iter().flatten().map(definition).collect()
    }
}

/// Checks that `value` has the type of its option, and normalizes it. Unknown keys in `value` are
/// added to `unknown`.
fn check_value(
    setting: &Setting,
    value: &Value,
    unknown: &mut Vec<String>,
) -> Result<Value, ConfigError> {
    let key = setting.key;
    match (setting.kind, value) {
        (Kind::Any, any) => {
            check_gossip_durations(key, any)?;
            Ok(any.clone())
        }
        (Kind::Text, Value::String(_)) | (Kind::Switch, Value::Bool(_)) => Ok(value.clone()),
        (Kind::Switch, other) => Err(wrong_type(key, "bool", other)),
        (Kind::Number(min, max), other) => check_number(setting, other, (min, max)),
        (Kind::Duration, other) => {
            check_duration(key, other)?;
            Ok(other.clone())
        }
        (Kind::Text, other) => Err(wrong_type(key, "string", other)),
        (Kind::List, other) => check_list(key, other),
        (Kind::Map, other) => check_map(key, other),
        (Kind::DurationMap, other) => check_duration_map(key, other),
        (Kind::Definitions, other) => definitions::check_definitions(key, other, unknown),
        (Kind::Watches, other) => watches::check_watches(key, other),
    }
}

fn check_number(
    setting: &Setting,
    value: &Value,
    bounds: (i64, i64),
) -> Result<Value, ConfigError> {
    let key = setting.key;
    let integer = match value {
        // HCL reads 3.0 and 3e3 as floating-point numbers.
        Value::Number(number) => number.as_i64().or_else(|| float_to_int(number.as_f64()?)),
        _ => None,
    };
    let number = integer.ok_or_else(|| wrong_type(key, "int", value))?;
    if (bounds.0..=bounds.1).contains(&number) {
        return Ok(Value::from(number));
    }
    Err(ConfigError::new(if key.starts_with("ports.") {
        format!("{key}: invalid port: {number}")
    } else if bounds.1 == i64::MAX {
        format!("{key} cannot be {number}. Must be greater than or equal to {}", bounds.0)
    } else {
        format!("{key} cannot be {number}. Must be between {} and {}", bounds.0, bounds.1)
    }))
}

#[expect(clippy::cast_possible_truncation, reason = "checked to be integer and small")]
pub(super) fn float_to_int(number: f64) -> Option<i64> {
    (number.fract().abs() < f64::EPSILON && number.abs() < 9e15).then_some(number as i64)
}

/// Checks a list of strings; `null` entries are left out.
fn check_list(key: &str, value: &Value) -> Result<Value, ConfigError> {
    let items = as_list(key, value)?;
    let mut wrong = items.iter().enumerate().filter(|(_, item)| !item.is_string());
    match wrong.find(|(_, item)| !item.is_null()) {
        Some((at, other)) => Err(wrong_type(&format!("{key}[{at}]"), "string", other)),
        None => Ok(items.iter().filter(|item| !item.is_null()).cloned().collect()),
    }
}

fn check_map(key: &str, value: &Value) -> Result<Value, ConfigError> {
    let Value::Object(entries) = as_single(key, value)? else { return Err(not_a_map(key, value)) };
    // `null` counts as an empty string, as in Consul.
    match entries.iter().find(|(_, entry)| !entry.is_string() && !entry.is_null()) {
        Some((name, other)) => Err(wrong_type(&format!("{key}[{name}]"), "string", other)),
        None => Ok(Value::Object(entries.clone())),
    }
}

/// Checks a map of durations.
fn check_duration_map(key: &str, value: &Value) -> Result<Value, ConfigError> {
    let Value::Object(entries) = as_single(key, value)? else { return Err(not_a_map(key, value)) };
    entries
        .iter()
        .try_for_each(|(name, entry)| check_duration(&format!("{key}[{name}]"), entry))?;
    Ok(Value::Object(entries.clone()))
}

/// Refuses everything but a duration with a unit. Consul would read a number as nanoseconds, which
/// is never what the author of a file meant.
pub(super) fn check_duration(key: &str, value: &Value) -> Result<(), ConfigError> {
    let Value::String(text) = value else { return Err(wrong_type(key, "string", value)) };
    match duration::parse(text) {
        Ok(_) => Ok(()),
        Err(why) => Err(ConfigError::new(format!("{key}: {why}"))),
    }
}

/// Validates the durations in `gossip_lan` and `gossip_wan`. These options have no other effect.
fn check_gossip_durations(key: &str, value: &Value) -> Result<(), ConfigError> {
    if !key.starts_with("gossip_") {
        return Ok(());
    }
    let entries = as_single(key, value)?.as_object().into_iter().flatten();
    let is_duration = |name: &str| name.ends_with("_interval") || name.ends_with("_timeout");
    let mut durations = entries.filter(|(name, _)| is_duration(name));
    durations.try_for_each(|(name, entry)| check_duration(&format!("{key}.{name}"), entry))
}

/// The list under `key`.
pub(super) fn as_list<'a>(key: &str, value: &'a Value) -> Result<&'a [Value], ConfigError> {
    let wrong = || {
        let got = go_type_name(value);
        ConfigError::new(format!("'{key}': source data must be an array or slice, got {got}"))
    };
    value.as_array().map(Vec::as_slice).ok_or_else(wrong)
}

/// The one value under `key`. HCL turns a block into a list of one; a longer list is refused.
pub(super) fn as_single<'a>(key: &str, value: &'a Value) -> Result<&'a Value, ConfigError> {
    match value {
        Value::Array(list) => match list.as_slice() {
            [one] => Ok(one),
            _ => Err(not_a_map(key, value)),
        },
        one => Ok(one),
    }
}

pub(super) fn not_a_map(key: &str, value: &Value) -> ConfigError {
    let mistake = match key.rsplit('.').next().filter(|_| value.is_array()) {
        Some("service") => Some(Mistake::SeveralServices),
        Some("check") => Some(Mistake::SeveralChecks),
        _ => None,
    };
    ConfigError::new(format!("'{key}' expected a map, got '{}'", go_type_name(value))).of(mistake)
}

/// The name that Go gives to the type of a value. Consul's errors contain this name.
fn go_type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "nil",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_f64() => "float64",
        Value::Number(_) => "int",
        Value::String(_) => "string",
        Value::Array(_) => "slice",
        Value::Object(_) => "map",
    }
}

fn wrong_type(key: &str, what: &str, value: &Value) -> ConfigError {
    let got = go_type_name(value);
    ConfigError::new(format!("'{key}' expected type '{what}', got unconvertible type '{got}'"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn merging_appends_lists_merges_maps_and_replaces_the_rest() {
        let mut base = Layer::read(&json!({
            "log_level": "DEBUG", "retry_join": ["a"], "node_meta": {"x": "1", "y": "1"},
        }))
        .unwrap();
        base.merge(
            Layer::read(&json!({
                "log_level": "WARN", "retry_join": ["b"], "node_meta": {"y": "2"},
                "service": {"name": "web"},
            }))
            .unwrap()
            .with_file("a.json"),
        );
        assert_eq!(base.text("log_level"), "WARN");
        assert_eq!(base.list("retry_join"), ["a", "b"]);
        assert_eq!(base.map("node_meta")["y"], "2");
        assert_eq!(base.map("node_meta")["x"], "1");
        let web = Definition { fields: json!({"name": "web"}), file: "a.json".to_owned() };
        assert_eq!(base.definitions("services"), [web]);
    }

    #[test]
    fn errors_name_the_key() {
        let table = [
            (json!({"bogus": 1}), "invalid config key bogus"),
            (json!({"ports": {"htp": 1}}), "invalid config key ports.htp"),
            (json!({"ports": {"http": 99999}}), "ports.http: invalid port: 99999"),
            (
                json!({"ports": {"http": "80"}}),
                "'ports.http' expected type 'int', got unconvertible type 'string'",
            ),
            (
                json!({"x": 1, "ports": {"y": 1}, "service": {"z": 1}}),
                "invalid config key x, invalid config key ports.y, invalid config key service.z",
            ),
            (json!({"ports": 1}), "'ports' expected a map, got 'int'"),
            (json!({"ports": [{}, {}]}), "'ports' expected a map, got 'slice'"),
            (json!({"node_meta": [{}, {}]}), "'node_meta' expected a map, got 'slice'"),
            (
                json!({"node_meta": {"a": 1}}),
                "'node_meta[a]' expected type 'string', got unconvertible type 'int'",
            ),
            (
                json!({"retry_join": "x"}),
                "'retry_join': source data must be an array or slice, got string",
            ),
            (
                json!({"server": "yes"}),
                "'server' expected type 'bool', got unconvertible type 'string'",
            ),
            (
                json!({"retry_join": [1]}),
                "'retry_join[0]' expected type 'string', got unconvertible type 'int'",
            ),
            (
                json!({"retry_interval": 3}),
                "'retry_interval' expected type 'string', got unconvertible type 'int'",
            ),
            (
                json!({"gossip_lan": {"probe_interval": "1"}}),
                "gossip_lan.probe_interval: invalid duration \"1\": a unit is missing (ns, us, ms, s, \
                 m or h)",
            ),
            (
                json!({"dns_config": {"service_ttl": {"web": 5}}}),
                "'dns_config.service_ttl[web]' expected type 'string', got unconvertible type 'int'",
            ),
            (
                json!({"retry_interval": "x"}),
                "retry_interval: invalid duration \"x\": a number is missing",
            ),
            (
                json!({"performance": {"raft_multiplier": 11}}),
                "performance.raft_multiplier cannot be 11. Must be between 1 and 10",
            ),
            (json!([]), "expected an object at the top"),
        ];
        for (root, message) in table {
            assert_eq!(Layer::read(&root).unwrap_err().to_string(), message);
        }
    }

    #[test]
    fn keys_ignore_case_and_null_is_unset() {
        let layer = Layer::read(&json!({
            "Node_Name": "a", "PORTS": {"HTTP": 1}, "segments": null, "//": "a comment",
        }))
        .unwrap();
        assert_eq!(layer.text("node_name"), "a");
        assert_eq!(layer.number("ports.http"), 1);
        assert!(layer.get("segments").is_none());
    }
}
