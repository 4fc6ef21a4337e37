//! Replaces `$NAME` and `${NAME:-default}` with the values of variables.
//!
//! A result is never scanned again. A default is evaluated only when it is needed.

use crate::context::Context;
use crate::limits::DEPTH_MAX;
use crate::tree::{Node, Value};
use crate::usage::Part;
use crate::{Error, Mapping, Place};

/// Interpolates a whole document, and notes which part of it uses which variable.
pub(crate) fn interpolate_document(
    root: &mut Node,
    variables: &Mapping,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    let Some(sections) = root.entries_mut() else {
        return interpolate_tree(root, variables, context);
    };
    for (key, section) in sections {
        let services = section.entries_mut().filter(|_| key == "services");
        let Some(services) = services else {
            context.usage.part = if key.starts_with("x-") { Part::Extension } else { Part::Shared };
            interpolate_tree(section, variables, context)?;
            continue;
        };

        for (name, service) in services {
            context.usage.part = Part::Service(name.clone());
            interpolate_tree(service, variables, context)?;
            let extends = service.get("extends");
            if let Some(base) = extends.and_then(|base| base.text().or(base.text_of("service"))) {
                context.usage.note_base(name, base);
            }
        }
    }
    context.usage.part = Part::Shared;
    Ok(())
}

/// Interpolates all strings of a tree. Keys stay as they are.
pub(crate) fn interpolate_tree(
    node: &mut Node,
    variables: &Mapping,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    let mut descend = |child: &mut Node| interpolate_tree(child, variables, context);
    match &mut node.value {
        Value::List(items) => items.iter_mut().try_for_each(descend),
        Value::Map(entries) => entries.values_mut().try_for_each(&mut descend),
        Value::Text(text) if text.contains('$') => {
            *text = interpolate(text, &[variables], &node.place, context)?;
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Interpolates one string. The first scope that has a variable wins.
pub(crate) fn interpolate(
    text: &str,
    scopes: &[&Mapping],
    place: &Place,
    context: &mut Context<'_>,
) -> Result<String, Error> {
    let mut expander = Expander { scopes, place, context, output: String::new() };
    expander.expand(text, 0)?;
    Ok(expander.output)
}

/// Calls `found` with the name of each variable in a text, and with its operator and the text after that.
pub(crate) fn each_variable(text: &str, found: &mut impl FnMut(&str, Option<(char, &str)>)) {
    let mut pending = vec![(text, 0)];
    while let Some((text, depth)) = pending.pop() {
        let Some((_, after)) = text.split_once('$').filter(|_| depth <= DEPTH_MAX) else {
            continue;
        };
        if let Some((braced, rest)) = after.strip_prefix('{').and_then(parse_braced) {
            found(braced.name, braced.operation);
            pending.push((rest, depth));
            pending.extend(braced.operation.map(|(_, operand)| (operand, depth + 1)));
            continue;
        }
        let (name, rest) = split_name(after);
        if !name.is_empty() {
            found(name, None);
        }
        pending.push((after.strip_prefix('$').unwrap_or(rest), depth));
    }
}

struct Expander<'a, 'b> {
    scopes: &'a [&'a Mapping],
    place: &'a Place,
    context: &'a mut Context<'b>,
    output: String,
}

/// What stands between `${` and `}`.
struct Braced<'a> {
    name: &'a str,
    /// Whether an empty variable counts as unset.
    colon: bool,
    /// One of `-`, `+` and `?`, with the text after it.
    operation: Option<(char, &'a str)>,
}

impl<'a> Expander<'a, '_> {
    fn expand(&mut self, mut text: &str, depth: usize) -> Result<(), Error> {
        if depth > DEPTH_MAX {
            let message = format!("variables are nested deeper than {DEPTH_MAX}; nest less");
            return Err(self.place.error(message));
        }
        while let Some((before, after)) = text.split_once('$') {
            self.output.push_str(before);
            let (name, after_name) = split_name(after);
            text = if !name.is_empty() {
                self.substitute(&Braced { name, colon: false, operation: None }, depth)?;
                after_name
            } else if let Some(inside) = after.strip_prefix('{') {
                let (braced, rest) = parse_braced(inside).ok_or_else(|| {
                    self.place.error(
                        "\"${\" begins no valid variable; write ${NAME}, ${NAME:-default}, \
                         ${NAME:?message} or ${NAME:+other}, or $$ for a dollar sign",
                    )
                })?;
                self.substitute(&braced, depth)?;
                rest
            } else {
                self.output.push('$');
                after.strip_prefix('$').unwrap_or(after)
            };
        }
        self.output.push_str(text);
        Ok(())
    }

    fn lookup(&self, name: &str) -> Option<&'a str> {
        self.scopes.iter().find_map(|scope| scope.get(name)).map(String::as_str)
    }

    fn substitute(&mut self, braced: &Braced<'_>, depth: usize) -> Result<(), Error> {
        let name = braced.name;
        let value = self.lookup(name);
        let default = match braced.operation {
            Some(('-', other)) if !other.is_empty() => Some(other),
            _ => None,
        };
        let usage = &mut self.context.usage;
        if braced.colon && value == Some("") && default.is_some() {
            usage.note(name, None, true);
        }
        usage.note(name, value, default.is_some());
        if value.is_some() && value == default {
            usage.present().like_default.insert(name.to_owned());
        }

        let value = value.filter(|value| !(braced.colon && value.is_empty()));
        match (braced.operation, value) {
            (Some(('-', other)), None) | (Some(('+', other)), Some(_)) => {
                self.expand(other, depth + 1)?;
            }
            (Some(('?', reason)), None) => {
                self.output.clear();
                self.expand(reason, depth + 1)?;
                let reason = match self.output.as_str() {
                    "" => String::new(),
                    reason => format!(" ({})", reason.escape_debug()),
                };
                return Err(self.place.error(format!(
                    "the required variable {name} has no value{reason}; set it in the shell or \
                     in .env"
                )));
            }
            (_, Some(value)) => {
                self.context.spend(0, value.len(), self.place)?;
                self.output.push_str(value);
            }
            (None, None) => self.context.warn(
                self.place,
                format!("the variable {name} is not set, so an empty string is used"),
            ),
            (Some(_), None) => {}
        }
        Ok(())
    }
}

fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return ("", text);
    }
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    text.split_at(end.unwrap_or(text.len()))
}

/// Parses what follows `${`, and returns it with the text after the closing brace.
fn parse_braced(text: &str) -> Option<(Braced<'_>, &str)> {
    let (name, rest) = split_name(text);
    if name.is_empty() {
        return None;
    }
    if let Some(rest) = rest.strip_prefix('}') {
        return Some((Braced { name, colon: false, operation: None }, rest));
    }
    let colon = rest.starts_with(':');
    let mut chars = rest.strip_prefix(':').unwrap_or(rest).chars();
    let operator = chars.next().filter(|c| "-+?".contains(*c))?;
    let (operand, rest) = chars.as_str().split_at(closing_brace(chars.as_str())?);
    Some((Braced { name, colon, operation: Some((operator, operand)) }, rest.strip_prefix('}')?))
}

/// Finds the brace that closes a variable: the matching one, or else the last one of the line.
///
/// Docker Compose doesn't count the character after an opening brace, so neither does this.
fn closing_brace(text: &str) -> Option<usize> {
    let (mut open, mut last, mut skipped) = (1, None, false);
    for (at, byte) in text.bytes().enumerate().take_while(|(_, byte)| *byte != b'\n') {
        if byte == b'}' {
            last = Some(at);
        }
        match (std::mem::take(&mut skipped), byte) {
            (false, b'}') if open == 1 => break,
            (false, b'}') => open -= 1,
            (false, b'{') => (open, skipped) = (open + 1, true),
            _ => {}
        }
    }
    last
}
