//! Builds the tree of a YAML file from the parser's events, and resolves aliases and merge keys.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, StrInput, Tag};

use super::dialect;
use super::scalar::resolve;
use crate::context::{Context, Source};
use crate::limits::DEPTH_MAX;
use crate::tree::{Entries, Form, Node, Value};
use crate::{Error, Place};

/// A document of a YAML file. Its root is a mapping.
pub(crate) struct Document {
    pub(crate) root: Node,
    /// The keys whose earlier values `!reset` and `!override` discard.
    pub(crate) resets: Resets,
}

/// The keys with `!reset` or `!override`, as a tree that has the shape of the document.
#[derive(Clone, Default)]
pub(crate) struct Resets {
    /// Whether the earlier value of this key is discarded.
    pub(crate) whole: bool,
    pub(crate) below: BTreeMap<String, Resets>,
}

impl Resets {
    /// Removes the keys from an earlier value.
    pub(crate) fn apply(&self, earlier: &mut Node, context: &mut Context<'_>) {
        let is_listed = earlier.form == Form::Listed;
        for (key, resets) in &self.below {
            let Some(child) = earlier.get_mut(key) else { continue };
            if !resets.whole {
                resets.apply(child, context);
            } else if is_listed {
                let message = format!(
                    "!reset doesn't remove {key:?}, because it is in a list or was merged before; \
                     use !override on the whole key"
                );
                context.warn(&child.place, message);
            } else {
                earlier.remove(key);
            }
        }
    }

    /// Returns the resets in one service, network or the like.
    pub(crate) fn within(&self, section: &str, name: &str) -> Option<&Self> {
        self.below.get(section)?.below.get(name)
    }

    fn count(&self) -> (usize, usize) {
        self.below.iter().fold((0, 0), |(nodes, bytes), (key, resets)| {
            let below = resets.count();
            (nodes + 1 + below.0, bytes + key.len() + below.1)
        })
    }
}

/// A value that was read.
#[derive(Clone)]
struct Item {
    node: Node,
    resets: Resets,
    /// Whether the value has `!reset`, and so is left out.
    removed: bool,
}

pub(crate) fn parse(source: &Source, context: &mut Context<'_>) -> Result<Vec<Document>, Error> {
    let text = dialect::standardize(&source.text);
    let parser = dialect::parser(&text);
    let mut reader = Reader { parser, source, context, anchors: BTreeMap::new() };
    let mut documents = Vec::new();
    loop {
        let (event, place) = reader.next()?;
        match event {
            Event::StreamEnd { .. } => return Ok(documents),
            event if event.is_node() => {
                let Item { node, resets, .. } = reader.item(&event, &place, 0)?;
                if node.entries().is_some() {
                    documents.push(Document { root: node, resets });
                } else if !node.is_null() {
                    return Err(place.error(format!(
                        "the file is {}, but a Compose file is a mapping; begin it with `services:`",
                        node.kind()
                    )));
                }
            }
            _ => {}
        }
    }
}

struct Reader<'a, 'b> {
    parser: Parser<'a, StrInput<'a>>,
    source: &'a Source,
    context: &'a mut Context<'b>,
    anchors: BTreeMap<usize, Item>,
}

impl<'a> Reader<'a, '_> {
    fn next(&mut self) -> Result<(Event<'a>, Place), Error> {
        let file = &self.source.place;
        match self.parser.next_event() {
            Some(Ok((event, span))) => Ok((event, file.at_line(span.start.line()))),
            Some(Err(error)) => Err(syntax_error(self.source, &error)),
            None => Err(file.error("the file ends too early; complete its last value")),
        }
    }

    fn item(&mut self, event: &Event<'_>, place: &Place, depth: usize) -> Result<Item, Error> {
        check_depth(depth, place)?;
        self.context.spend(1, 0, place)?;
        let mut resets = Resets::default();
        let value = match event {
            Event::Alias { anchor_id, .. } => return self.alias(*anchor_id, place, depth),
            Event::Scalar { value, style, .. } => scalar(value, *style, event.tag(), place)?,
            Event::SequenceStart { .. } => Value::List(self.list(depth, &mut resets)?),
            Event::MappingStart { .. } => Value::Map(self.mapping(depth, &mut resets)?),
            _ => return Err(place.error("a value is missing; add one")),
        };
        let tag = event.tag().filter(|tag| tag.is_custom()).map(Tag::original);
        match tag.as_deref() {
            Some("!reset" | "!override") => resets.whole = true,
            None | Some("!") => {}
            Some(other) => self.context.warn(
                place,
                format!("the tag {other} has no effect; the known ones are !reset and !override"),
            ),
        }
        let removed = tag.as_deref() == Some("!reset");
        let item = Item { node: Node::new(value, place), resets, removed };
        if let Some(id) = event.anchor_id().filter(|id| *id != 0) {
            let copy = copy(self.context, &item, place)?;
            self.anchors.insert(id, copy);
        }
        Ok(item)
    }

    fn alias(&mut self, id: usize, place: &Place, depth: usize) -> Result<Item, Error> {
        let Some(anchored) = self.anchors.get(&id) else {
            return Err(place.error("the alias refers to a value that contains it; remove it"));
        };
        check_depth(depth + anchored.node.size().depth, place)?;
        let mut item = copy(self.context, anchored, place)?;
        item.node.place = place.clone();
        Ok(item)
    }

    /// Reads a list. The resets of its items matter only if it follows `<<`.
    fn list(&mut self, depth: usize, resets: &mut Resets) -> Result<Vec<Node>, Error> {
        let mut items = Vec::new();
        loop {
            let (event, place) = self.next()?;
            if matches!(event, Event::SequenceEnd { .. }) {
                return Ok(items);
            }
            let item = self.item(&event, &place, depth + 1)?;
            resets.below.extend(item.resets.below);
            if !item.removed {
                items.push(item.node);
            }
        }
    }

    fn mapping(&mut self, depth: usize, resets: &mut Resets) -> Result<Entries, Error> {
        let (mut entries, mut inherited) = (Entries::new(), Entries::new());
        let mut seen = BTreeSet::new();
        loop {
            let (event, place) = self.next()?;
            if matches!(event, Event::MappingEnd { .. }) {
                inherited.extend(entries);
                return Ok(inherited);
            }
            let key = key_text(&self.item(&event, &place, depth + 1)?.node)?;
            if !seen.insert(key.clone()) {
                return Err(duplicate(&key, &place, &entries));
            }
            let is_merge = matches!(event.scalar(), Some(("<<", ScalarStyle::Plain { .. })));
            let (event, value_place) = self.next()?;
            let mut item = self.item(&event, &value_place, depth + 1)?;
            item.node.place = place;
            if is_merge {
                inherited = merged_entries(item.node)?;
                resets.below.extend(item.resets.below);
                continue;
            }
            if item.resets.whole || !item.resets.below.is_empty() {
                resets.below.insert(key.clone(), item.resets);
            }
            if !item.removed {
                entries.insert(key, item.node);
            }
        }
    }
}

fn copy(context: &mut Context<'_>, item: &Item, place: &Place) -> Result<Item, Error> {
    let (nodes, bytes) = item.resets.count();
    context.spend(nodes, bytes, place)?;
    let node = context.copy(&item.node, place)?;
    Ok(Item { node, resets: item.resets.clone(), removed: item.removed })
}

fn check_depth(depth: usize, place: &Place) -> Result<(), Error> {
    if depth > DEPTH_MAX {
        return Err(place.error(format!("values are nested deeper than {DEPTH_MAX}; nest less")));
    }
    Ok(())
}

fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>, at: &Place) -> Result<Value, Error> {
    Ok(match tag.map(Tag::core_suffix) {
        None if matches!(style, ScalarStyle::Plain { .. }) => resolve(text),
        Some(Some("int" | "float" | "bool" | "null")) => resolve(text),
        _ if tag.is_some_and(|tag| tag.original() == "!!binary") => {
            let packed: String = text.split_whitespace().collect();
            let bytes = base64::engine::general_purpose::STANDARD.decode(packed).ok();
            let decoded = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
            Value::Text(decoded.ok_or_else(|| at.error("!!binary needs UTF-8 text in base64"))?)
        }
        _ => text.into(),
    })
}

fn key_text(key: &Node) -> Result<String, Error> {
    match (key.text(), key.scalar()) {
        (Some(text), _) => Ok(text.to_owned()),
        (None, Some(text)) => {
            Err(key.error(format!("the key {text} is {}; put it in quotes", key.kind())))
        }
        (None, None) => Err(key.error(format!(
            "a key is {}; if this is meant as text, such as {{{{.Name}}}}, put it in quotes",
            key.kind()
        ))),
    }
}

fn duplicate(key: &str, place: &Place, entries: &Entries) -> Error {
    place.error(match entries.get(key) {
        Some(first) => format!("the key {key:?} is already in line {}; keep one", first.place.line),
        None if key == "<<" => "the mapping has a second <<; write `<<: [*a, *b]`".to_owned(),
        None => format!("the mapping has the key {key:?} twice; keep one"),
    })
}

/// Returns the entries that a merge key brings. Of several mappings, the first wins.
fn merged_entries(node: Node) -> Result<Entries, Error> {
    let sources = match node.value {
        Value::List(items) => items,
        _ => vec![node],
    };
    let mut merged = Entries::new();
    for source in sources.into_iter().rev() {
        let Value::Map(entries) = source.value else {
            let kind = source.kind();
            return Err(
                source.error(format!("<< needs the alias of a mapping, but this is {kind}"))
            );
        };
        merged.extend(entries);
    }
    Ok(merged)
}

fn syntax_error(source: &Source, error: &ScanError) -> Error {
    let (mut line, mut column) = (error.marker().line(), error.marker().col() + 1);
    if matches!(error.kind(), ErrorKind::TabInPlainScalar) {
        // The parser points at the value before the tab.
        let mut later = source.text.lines().zip(1..).skip(line);
        let tab = later.find_map(|(text, number)| Some((number, text.find('\t')? + 1)));
        (line, column) = tab.unwrap_or((line, column));
    }
    let text = source.text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    let mut indentation = text.chars().take_while(|c| c.is_whitespace());
    let cure = match indentation.find(|c| *c != ' ') {
        Some('\t') => "the line is indented with a tab; use spaces",
        Some(_) => "the line is indented with a special space, as from a web page; use plain ones",
        None if text.starts_with("```") => "remove this line, which is from Markdown",
        None if source.text.lines().take(line).any(|text| text.contains(":\u{a0}")) => {
            "a colon here or above is followed by a no-break space; use a plain one"
        }
        None => match error.kind() {
            ErrorKind::UnknownAnchor => "define the anchor with & further up in this document",
            ErrorKind::UnknownQuotedScalarEscape => "double the backslash, or use single quotes",
            ErrorKind::UnexpectedCharacter { .. } => "remove it, or put the value in quotes",
            _ => "check the indentation and the quotes here and in the line before",
        },
    };
    let message = format!("invalid YAML in column {column}: {}; {cure}", error.info());
    source.place.at_line(line).error(message)
}
