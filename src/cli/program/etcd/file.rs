//! Reads etcd's configuration file: YAML or JSON whose keys are the flags, with sections for TLS and sockets.

use granit_parser::{Event, Options, Parser, ScalarStyle, StrInput};

use super::error::FlagError;
use super::table::{Kind, find};
use super::values::Values;

/// How deep sections may be nested. The deepest of etcd is `discovery-config.client.secure`.
const DEPTH_MAX: usize = 3;

/// Reads the file. Like etcd's parser, this takes UTF-16 after a byte order mark.
pub(super) fn read(path: &str) -> Result<Values, FlagError> {
    let bytes = std::fs::read(path)?;
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16(&units).map_err(std::io::Error::other)
    };
    parse(&match bytes[..] {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes)?,
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes)?,
        _ => String::from_utf8(bytes).map_err(std::io::Error::other)?,
    })
}

pub(super) fn parse(text: &str) -> Result<Values, FlagError> {
    let mut options = Options::default();
    options.set_emit_comments(false);
    let parser = Parser::new_from_str_with_options(text.trim_start_matches('\u{feff}'), options);
    let mut reader = Reader { parser, line: 1, values: Values::default() };
    loop {
        match reader.next()? {
            Event::StreamEnd { .. } => return Ok(reader.values),
            Event::MappingStart { .. } => reader.mapping(None, 0)?,
            event if event.is_node() && !is_null(&event) => {
                return Err(FlagError::Structure(reader.line));
            }
            _ => {}
        }
    }
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    line: usize,
    values: Values,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<Event<'a>, FlagError> {
        let (event, span) = self.parser.next().ok_or(FlagError::Structure(self.line))??;
        self.line = span.start.line();
        Ok(event)
    }

    /// The next key or item; `None` at the end of its mapping or list.
    fn scalar(&mut self) -> Result<Option<String>, FlagError> {
        match self.next()? {
            Event::Scalar { value, .. } => Ok(Some(value.into_owned())),
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => Ok(None),
            _ => Err(FlagError::Structure(self.line)),
        }
    }

    fn mapping(&mut self, section: Option<&str>, depth: usize) -> Result<(), FlagError> {
        while let Some(key) = self.scalar()? {
            let key = key.to_ascii_lowercase();
            let name = section.map_or_else(|| key.clone(), |section| flag_name(section, &key));
            match self.next()? {
                event if is_null(&event) => {}
                Event::Scalar { value, .. } => self.set(name, value.trim())?,
                Event::SequenceStart { .. } => {
                    let items: Result<Vec<_>, _> =
                        std::iter::from_fn(|| self.scalar().transpose()).collect();
                    self.set(name, &items?.join(","))?;
                }
                Event::MappingStart { .. } if is_section(&name, depth) => {
                    self.mapping(Some(&name), depth + 1)?;
                }
                _ => return Err(FlagError::Structure(self.line)),
            }
        }
        Ok(())
    }

    fn set(&mut self, name: String, value: &str) -> Result<(), FlagError> {
        let Some(flag) = find(&name) else {
            self.values.unknown.push(name);
            return Ok(());
        };
        // etcd reads YAML 1.1, and a time as a number of nanoseconds.
        let value = match (flag.kind, value.to_ascii_lowercase().as_str()) {
            (Kind::Bool, "y" | "yes" | "on") => "true".to_owned(),
            (Kind::Bool, "n" | "no" | "off") => "false".to_owned(),
            (Kind::Time, _) if value.parse::<i64>().is_ok() => format!("{value}ns"),
            _ => value.to_owned(),
        };
        self.values
            .insert(flag, &value)
            .map_err(|error| error.within(&format!("line {}", self.line)))
    }
}

fn is_section(name: &str, depth: usize) -> bool {
    find(name).is_none() && depth < DEPTH_MAX
}

fn is_null(event: &Event<'_>) -> bool {
    matches!(event, Event::Scalar { value, style: ScalarStyle::Plain { .. }, .. } if ["", "~", "null", "Null", "NULL"].contains(&&**value))
}

/// The flag for a key in a section.
fn flag_name(section: &str, key: &str) -> String {
    match (section, key) {
        ("client-transport-security", "allowed-cn" | "allowed-hostname") => {
            format!("client-cert-{key}")
        }
        ("peer-transport-security", "allowed-cn" | "allowed-hostname") => {
            format!("peer-cert-{key}")
        }
        ("discovery-config", "token") | ("discovery-config.client", "endpoints") => {
            format!("discovery-{key}")
        }
        ("discovery-config", _) if key.starts_with("discovery-") => key.to_owned(),
        ("client-transport-security", _) => key.to_owned(),
        ("peer-transport-security", _) => format!("peer-{key}"),
        ("socket-options", _) => format!("socket-{key}"),
        _ => format!("{section}.{key}"),
    }
}
