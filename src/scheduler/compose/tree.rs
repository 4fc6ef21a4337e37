//! The tree on which files are interpolated and merged. Each node keeps its file and line.

use std::collections::BTreeMap;

use crate::syntax::scalar::{Timestamp, format_float};
use crate::{Error, Place};

pub(crate) type Entries = BTreeMap<String, Node>;

/// A value with its origin. The place of a value in a mapping is that of its key.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) value: Value,
    pub(crate) place: Place,
    pub(crate) form: Form,
}

/// How a value was written, where that matters after it was rewritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Unchanged,
    /// The absolute path was a relative one.
    Relative,
    /// The mapping was a list of `NAME=value`.
    Listed,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Int(i128),
    Float(f64),
    Time(Box<Timestamp>),
    Text(String),
    List(Vec<Node>),
    Map(Entries),
}

/// How much memory and stack a tree needs.
#[derive(Default)]
pub(crate) struct Size {
    pub(crate) nodes: usize,
    pub(crate) bytes: usize,
    pub(crate) depth: usize,
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl Node {
    pub(crate) fn new(value: Value, place: &Place) -> Self {
        Self { value, place: place.clone(), form: Form::Unchanged }
    }

    /// Returns another value with this one's place.
    pub(crate) fn with(&self, value: impl Into<Value>) -> Self {
        Self::new(value.into(), &self.place)
    }

    /// Returns a mapping with this value's place.
    pub(crate) fn mapping<'a>(&self, entries: impl IntoIterator<Item = (&'a str, Value)>) -> Self {
        let entries = entries.into_iter().map(|(key, value)| (key.to_owned(), self.with(value)));
        self.with(Value::Map(entries.collect()))
    }

    pub(crate) fn error(&self, message: impl Into<String>) -> Error {
        self.place.error(message)
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    pub(crate) fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn entries(&self) -> Option<&Entries> {
        match &self.value {
            Value::Map(entries) => Some(entries),
            _ => None,
        }
    }

    pub(crate) fn entries_mut(&mut self) -> Option<&mut Entries> {
        match &mut self.value {
            Value::Map(entries) => Some(entries),
            _ => None,
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.entries()?.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        self.entries_mut()?.get_mut(key)
    }

    pub(crate) fn text_of(&self, key: &str) -> Option<&str> {
        self.get(key)?.text()
    }

    pub(crate) fn remove(&mut self, key: &str) -> Option<Self> {
        self.entries_mut()?.remove(key)
    }

    /// Adds a key to a mapping that lacks it.
    pub(crate) fn set_default(&mut self, key: &str, value: impl Into<Value>) {
        let node = self.with(value);
        if let Some(entries) = self.entries_mut() {
            entries.entry(key.to_owned()).or_insert(node);
        }
    }

    /// Returns a single value as Go prints it, which is how it reaches a container.
    pub(crate) fn scalar(&self) -> Option<String> {
        match &self.value {
            Value::Bool(flag) => Some(flag.to_string()),
            Value::Int(number) => Some(number.to_string()),
            Value::Float(number) => Some(format_float(*number)),
            Value::Time(time) => Some(time.go_text()),
            Value::Text(text) => Some(text.clone()),
            Value::Null | Value::List(_) | Value::Map(_) => None,
        }
    }

    /// Returns the kind of the value, for a message.
    pub(crate) fn kind(&self) -> &'static str {
        match self.value {
            Value::Null => "empty",
            Value::Bool(_) => "a boolean",
            Value::Int(_) | Value::Float(_) => "a number",
            Value::Time(_) => "a date",
            Value::Text(_) => "a string",
            Value::List(_) => "a list",
            Value::Map(_) => "a mapping",
        }
    }

    pub(crate) fn to_json(&self) -> serde_json::Value {
        use serde_json::{Number, Value as Json};
        match &self.value {
            Value::Null => Json::Null,
            Value::Bool(flag) => Json::Bool(*flag),
            Value::Int(number) => Number::from_i128(*number).map_or(Json::Null, Json::Number),
            Value::Float(number) => Json::from(*number),
            Value::Time(time) => Json::String(time.json_text()),
            Value::Text(text) => Json::String(text.clone()),
            Value::List(items) => items.iter().map(Self::to_json).collect(),
            Value::Map(entries) => {
                entries.iter().map(|(key, node)| (key.clone(), node.to_json())).collect()
            }
        }
    }

    pub(crate) fn size(&self) -> Size {
        let mut size = Size { nodes: 1, ..Size::default() };
        let mut add = |key: &str, child: &Self| {
            let child = child.size();
            size.nodes += child.nodes;
            size.bytes += child.bytes + key.len();
            size.depth = size.depth.max(child.depth + 1);
        };
        match &self.value {
            Value::List(items) => items.iter().for_each(|item| add("", item)),
            Value::Map(entries) => entries.iter().for_each(|(key, node)| add(key, node)),
            Value::Text(text) => size.bytes = text.len(),
            _ => {}
        }
        size
    }

    /// Calls `action` with the values at a path with dots, in which `*` is each entry or item.
    pub(crate) fn visit(
        &mut self,
        pattern: &str,
        action: &mut dyn FnMut(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if pattern.is_empty() {
            return action(self);
        }
        let (first, rest) = pattern.split_once('.').unwrap_or((pattern, ""));
        let mut descend = |child: &mut Self| child.visit(rest, action);
        match (&mut self.value, first) {
            (Value::List(items), "*") => items.iter_mut().try_for_each(descend),
            (Value::Map(entries), "*") => entries.values_mut().try_for_each(descend),
            (Value::Map(entries), key) => entries.get_mut(key).map_or(Ok(()), &mut descend),
            _ => Ok(()),
        }
    }
}
