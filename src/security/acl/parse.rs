//! Reads the text of a policy, which is HCL or JSON.
//!
//! Consul ignores a word that it doesn't know, so a mistyped `deny` protects nothing. Here such a policy can't
//! be saved. One that was imported keeps Consul's meaning.
//!
//! A key that occurs twice in one JSON object is an error too.

use std::fmt;

use base::hcl;
use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::rules::{Level, Reach, Resource, Rules};

/// Words of Consul for features that this program lacks. They allow and forbid nothing here.
const WITHOUT_EFFECT: [&str; 4] = ["mesh", "peering", "identity", "identity_prefix"];

/// What is wrong with the text of a policy.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("Failed to parse ACL rules: {0}")]
pub(super) struct BadRules(String);

/// The rules of a text.
#[derive(Debug, Default)]
pub(super) struct Parsed {
    pub(super) rules: Rules,
    /// The first word that has no meaning.
    unknown: Option<String>,
}

impl Parsed {
    /// Fails if the text has a word without meaning.
    pub(super) fn whole(self) -> Result<Rules, BadRules> {
        let Some(word) = self.unknown else { return Ok(self.rules) };
        Err(BadRules(format!("{word:?} is no word of a rule")))
    }

    fn resource(&mut self, word: &str, value: &Value) -> Result<(), BadRules> {
        let lower = word.to_ascii_lowercase();
        let (stem, reach) = match lower.strip_suffix("_prefix") {
            Some(stem) => (stem, Reach::Prefix),
            None => (lower.as_str(), Reach::Exact),
        };
        match Resource::ALL.into_iter().find(|it| it.word() == stem) {
            Some(resource) if resource.has_names() => {
                for (name, body) in entries(word, value)? {
                    let level = self.body(resource, &format!("{word} {name:?}"), body)?;
                    self.rules.add(resource, reach, name, level);
                }
            }
            Some(Resource::Deploy) if reach == Reach::Exact && !value.is_string() => {
                entries(word, value)?
                    .into_iter()
                    .try_for_each(|(name, body)| self.project(name, body))?;
            }
            Some(Resource::Deploy)
                if reach == Reach::Exact
                    && level(Resource::Deploy, word, value) == Ok(Level::Read) =>
            {
                let why = "only the rule for a project can be \"read\"";
                return Err(BadRules(format!("Invalid deploy policy: {why}")));
            }
            Some(_) if reach == Reach::Exact && value == "" => {}
            Some(resource) if reach == Reach::Exact => {
                self.rules.add(resource, Reach::Prefix, "", level(resource, word, value)?);
            }
            _ if WITHOUT_EFFECT.contains(&lower.as_str()) => {}
            _ => drop(self.unknown.get_or_insert_with(|| word.to_owned())),
        }
        Ok(())
    }

    /// Reads the rule for one Compose project.
    fn project(&mut self, name: &str, body: &Value) -> Result<(), BadRules> {
        let rule = format!("deploy {name:?}");
        let level = self.body(Resource::Deploy, &rule, body)?;
        let is_valid = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
        if name.is_empty() || !name.bytes().all(is_valid) || level == Level::Deny {
            return Err(BadRules(format!(
                "Invalid deploy policy: {rule} needs the name of a project, and \"read\" or \"write\""
            )));
        }
        self.rules.add(Resource::Deploy, Reach::Exact, name, level);
        Ok(())
    }

    /// Reads what stands between the braces of a rule.
    fn body(&mut self, resource: Resource, rule: &str, body: &Value) -> Result<Level, BadRules> {
        let mut found = None;
        for (word, value) in entries(rule, body)? {
            match word.to_ascii_lowercase().as_str() {
                "policy" if found.is_some() => {
                    return Err(BadRules(format!("{rule} has \"policy\" twice")));
                }
                "policy" => found = Some(level(resource, rule, value)?),
                "intentions" if resource == Resource::Service => {
                    if value != "" {
                        level(resource, rule, value)?;
                    }
                }
                _ => drop(self.unknown.get_or_insert_with(|| word.clone())),
            }
        }
        found
            .ok_or_else(|| BadRules(format!("Invalid {} policy: {rule} has none", resource.word())))
    }
}

/// Why the stored rules of a policy can't be read, if that is so.
pub fn rules_error(text: &str) -> Option<String> {
    parse(text).err().map(|why| why.to_string())
}

/// Whether a policy has a rule for a single project, which servers of earlier releases can't read.
pub fn names_projects(text: &str) -> bool {
    let rules = parse(text).unwrap_or_default().rules;
    rules.of(Resource::Deploy).is_some_and(|all| all.below("").any(|(name, _)| !name.is_empty()))
}

/// Reads a policy.
pub(super) fn parse(text: &str) -> Result<Parsed, BadRules> {
    let text = text.trim_start_matches('\u{feff}');
    let value = if text.trim_start().starts_with('{') {
        serde_json::from_str(text).map(|Unique(value)| value).map_err(|error| error.to_string())
    } else {
        hcl::parse_strictly(text).map_err(|error| error.to_string())
    };
    let (value, mut parsed) = (value.map_err(BadRules)?, Parsed::default());
    for (word, value) in entries("a policy", &value)? {
        parsed.resource(word, value)?;
    }
    Ok(parsed)
}

/// The entries of an object, or of a list of objects, which is how HCL repeats a block.
fn entries<'a>(what: &str, value: &'a Value) -> Result<Vec<(&'a String, &'a Value)>, BadRules> {
    let objects = match value {
        Value::Null => &[],
        Value::Array(items) => &items[..],
        one => std::slice::from_ref(one),
    };
    let objects: Option<Vec<_>> = objects.iter().map(Value::as_object).collect();
    let form = "as in key_prefix \"a/\" { policy = \"read\" }";
    let objects =
        objects.ok_or_else(|| BadRules(format!("{what} needs a name and a block, {form}")))?;
    Ok(objects.into_iter().flatten().collect())
}

fn level(resource: Resource, rule: &str, value: &Value) -> Result<Level, BadRules> {
    match (value.as_str().map(str::to_ascii_lowercase).as_deref(), resource) {
        (Some("read"), _) => Ok(Level::Read),
        (Some("list"), Resource::Key) => Ok(Level::List),
        (Some("write"), _) => Ok(Level::Write),
        (Some("deny"), _) => Ok(Level::Deny),
        _ => Err(BadRules(format!("Invalid {} policy: {rule} can't be {value}", resource.word()))),
    }
}

/// A JSON value in which no object has a key twice. Readers differ in which of the two counts, so a person who
/// reviews such a policy may see another one than the server.
struct Unique(Value);

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(UniqueVisitor).map(Self)
    }
}

struct UniqueVisitor;

impl<'de> Visitor<'de> for UniqueVisitor {
    type Value = Value;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a text, a list or an object")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(Unique(item)) = items.next_element()? {
            list.push(item);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut map = Map::new();
        while let Some((key, Unique(value))) = entries.next_entry::<String, _>()? {
            if map.contains_key(&key) {
                return Err(de::Error::custom(format!("the key {key:?} is twice in one object")));
            }
            map.insert(key, value);
        }
        Ok(Value::Object(map))
    }
}
