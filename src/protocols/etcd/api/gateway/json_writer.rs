//! Converts an encoded answer into JSON piece by piece.
//!
//! The serializer of prost-reflect needs a whole decoded message, which for a large range takes several
//! times the memory of its keys. This one keeps only the value that the last piece has cut.

use std::fmt::Write as _;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::Value;
use tonic::Status;

/// The state of the conversion of one message.
pub(crate) struct JsonWriter {
    /// The messages that have begun and not ended, the outermost first.
    open: Vec<Object>,
    /// How many bytes were converted.
    position: u64,
    /// The start of a field whose rest has not arrived.
    incomplete: Vec<u8>,
}

struct Object {
    kind: MessageDescriptor,
    /// The position of its end.
    end: u64,
    last_field: Option<FieldDescriptor>,
}

impl Object {
    fn begin_value(&mut self, field: &FieldDescriptor, out: &mut String) {
        match self.last_field.replace(field.clone()) {
            Some(last) if last.is_list() && last == *field => return out.push(','),
            Some(last) if last.is_list() => out.push_str("],"),
            Some(_) => out.push(','),
            None => {}
        }
        out.extend(["\"", field.name(), if field.is_list() { "\":[" } else { "\":" }]);
    }
}

impl JsonWriter {
    /// Begins a message of `length` bytes.
    pub(crate) fn begin(kind: MessageDescriptor, length: usize, out: &mut String) -> Self {
        let object = Object { kind, end: length as u64, last_field: None };
        let mut writer = Self { open: vec![object], position: 0, incomplete: Vec::new() };
        out.push('{');
        writer.close_objects(out);
        writer
    }

    /// Converts the next piece.
    pub(crate) fn write(&mut self, piece: &[u8], out: &mut String) -> Result<(), Status> {
        let mut bytes = std::mem::take(&mut self.incomplete);
        bytes.extend_from_slice(piece);
        let mut done = 0;
        while let Some(count) = self.write_field(&bytes[done..], out) {
            done += count;
            self.position += count as u64;
            self.close_objects(out);
        }
        bytes.drain(..done);
        let arrived = self.position + bytes.len() as u64;
        self.incomplete = bytes;
        if self.open.last().is_some_and(|object| arrived >= object.end) {
            return Err(Status::internal("the answer can't be converted to JSON"));
        }
        Ok(())
    }

    /// Converts a value or the start of an inner message, and returns its length. `None` if `bytes` don't
    /// begin with a whole one.
    fn write_field(&mut self, bytes: &[u8], out: &mut String) -> Option<usize> {
        let (object, mut rest) = (self.open.last_mut()?, bytes);
        let (tag, wire_type) = decode_key(&mut rest).ok()?;
        let (field, number) = (object.kind.get_field(tag)?, decode_varint(&mut rest).ok()?);
        let head = bytes.len() - rest.len();
        if number == 0 && !field.is_list() && !field.supports_presence() {
            return Some(head);
        }
        match (wire_type, field.kind()) {
            (WireType::Varint, kind) => {
                object.begin_value(&field, out);
                write_number(number, &kind, out).ok()?;
            }
            (WireType::LengthDelimited, Kind::Message(kind)) => {
                let end = number.checked_add(self.position + head as u64)?;
                object.begin_value(&field, out);
                out.push('{');
                self.open.push(Object { kind, end, last_field: None });
            }
            (WireType::LengthDelimited, kind @ (Kind::Bytes | Kind::String)) => {
                let value = rest.get(..usize::try_from(number).ok()?)?;
                object.begin_value(&field, out);
                if kind == Kind::String {
                    write!(out, "{}", Value::from(String::from_utf8_lossy(value))).ok()?;
                } else {
                    out.push('"');
                    BASE64_STANDARD.encode_string(value, out);
                    out.push('"');
                }
                return Some(head + value.len());
            }
            _ => return None,
        }
        Some(head)
    }

    fn close_objects(&mut self, out: &mut String) {
        while let Some(object) = self.open.pop_if(|object| object.end == self.position) {
            out.push_str(if object.last_field.is_some_and(|last| last.is_list()) {
                "]}"
            } else {
                "}"
            });
        }
    }
}

fn write_number(number: u64, kind: &Kind, out: &mut String) -> std::fmt::Result {
    let signed = number.cast_signed();
    let named = || kind.as_enum()?.get_value(signed.try_into().ok()?);
    match (kind, named()) {
        (_, Some(value)) => write!(out, "\"{}\"", value.name()),
        (Kind::Bool, _) => write!(out, "{}", number != 0),
        (Kind::Int64, _) => write!(out, "\"{signed}\""),
        (Kind::Uint64, _) => write!(out, "\"{number}\""),
        _ => write!(out, "{signed}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{paths::find, request::convert};
    use super::*;

    #[test]
    fn the_text_is_the_same_wherever_the_message_is_cut() {
        for (path, text) in [
            ("kv/put", "{}"),
            (
                "kv/txn",
                r#"{"header":{"member_id":"18446744073709551615"},"succeeded":true,"responses":[{"response_put":{}},{"response_range":{"kvs":[{"key":"YQ=="},{"value":"+/8="}],"count":"2"}}]}"#,
            ),
            (
                "watch",
                r#"{"watch_id":"-1","cancel_reason":"\"é\n","events":[{"type":"DELETE"},{}]}"#,
            ),
            (
                "cluster/member/list",
                r#"{"members":[{"ID":"1","peerURLs":["","a"],"clientURLs":["b"]}]}"#,
            ),
            ("maintenance/hash", r#"{"hash":4294967295}"#),
        ] {
            let kind = find(path).unwrap().output();
            let message = convert(text.as_bytes(), &kind, 1000).unwrap();
            for size in 1..=message.len() + 1 {
                let mut out = String::new();
                let mut writer = JsonWriter::begin(kind.clone(), message.len(), &mut out);
                message.chunks(size).for_each(|piece| writer.write(piece, &mut out).unwrap());
                assert_eq!(out, text);
            }
        }
    }
}
