//! Converts the JSON values in a body into encoded requests.

use bytes::Bytes;
use etcd_proto::Error;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};
use serde_json::{Map, Value};
use tonic::Status;

use crate::Messages;
use crate::rpc::{Upload, too_large};

/// The text of a request may be so many times longer than the limit for its message.
const TEXT_FACTOR: usize = 3;
/// A request may have one JSON value for so many bytes of that limit. A parsed value takes far more memory
/// than its text.
const BYTES_A_VALUE: usize = 16;

/// The requests of a stream, each of at `most` bytes when it is encoded.
pub(crate) fn many(upload: Upload, kind: MessageDescriptor, most: usize) -> Messages<Bytes> {
    let next = move |(mut upload, kind)| async move {
        let Some(text) = next_text(&mut upload, most).await? else { return Ok(None) };
        Ok(Some((convert(&text, &kind, most)?, (upload, kind))))
    };
    stream::try_unfold((upload, kind), next).boxed()
}

/// The only request of a call. As in etcd, an empty body is an empty request, and text after the first
/// value does not count.
pub(super) fn one(mut upload: Upload, kind: MessageDescriptor, most: usize) -> Messages<Bytes> {
    Box::pin(stream::once(async move {
        let text = next_text(&mut upload, most).await?;
        // The connection serves another request only if this body was read to its end.
        while upload.arrived().len() < most && upload.receive().await? {}
        text.map_or(Ok(Bytes::new()), |text| convert(&text, &kind, most))
    }))
}

/// Finds the end of an object in text that is still arriving, and looks at each byte only once.
#[derive(Default)]
struct Scanner {
    length: usize,
    depth: usize,
    values: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Scanner {
    fn finds_end(&mut self, text: &[u8]) -> bool {
        for byte in &text[self.length..] {
            self.length += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'"' => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => self.is_escaped = *byte == b'\\',
                b'{' | b'[' => (self.depth, self.values) = (self.depth + 1, self.values + 1),
                b'}' | b']' if self.depth <= 1 => return true,
                b'}' | b']' => self.depth -= 1,
                b',' => self.values += 1,
                _ => {}
            }
        }
        false
    }
}

async fn next_text(upload: &mut Upload, most: usize) -> Result<Option<Bytes>, Status> {
    let mut scanner = Scanner::default();
    loop {
        let blanks = upload.arrived().iter().take_while(|byte| byte.is_ascii_whitespace()).count();
        upload.take(blanks);
        let is_complete = scanner.finds_end(upload.arrived());
        if scanner.length / TEXT_FACTOR > most {
            return Err(too_large(scanner.length, most));
        }
        if scanner.values > most / BYTES_A_VALUE {
            return Err(Error::RequestTooLarge.into());
        }
        if is_complete || !upload.receive().await? {
            return Ok((scanner.length > 0).then(|| upload.take(scanner.length)));
        }
    }
}

pub(crate) fn convert(text: &[u8], kind: &MessageDescriptor, most: usize) -> Result<Bytes, Status> {
    let invalid = |error: serde_json::Error| {
        Status::invalid_argument(if error.is_eof() {
            "unexpected EOF".to_owned()
        } else {
            error.to_string()
        })
    };
    let value = known_fields(serde_json::from_slice(text).map_err(invalid)?, kind);
    let message =
        DynamicMessage::deserialize(kind.clone(), value).map_err(invalid)?.encode_to_vec();
    if message.len() > most { Err(too_large(message.len(), most)) } else { Ok(message.into()) }
}

/// Removes what etcd ignores: unknown fields, `null`, and all but one field of a `oneof`. The option of
/// prost-reflect for unknown fields would also turn a misspelled comparison into `EQUAL`.
fn known_fields(value: Value, kind: &MessageDescriptor) -> Value {
    let mut given = match value {
        Value::Object(given) => given,
        Value::Null => Map::new(),
        Value::Array(all) => return all.into_iter().map(|one| known_fields(one, kind)).collect(),
        other => return other,
    };
    let mut known = Map::new();
    for field in kind.fields() {
        let value =
            given.swap_remove(field.json_name()).or_else(|| given.swap_remove(field.name()));
        let Some(mut value) = value.filter(|value| !value.is_null()) else { continue };
        if let Kind::Message(inner) = field.kind() {
            value = known_fields(value, &inner);
        }
        if let Some(choice) = field.containing_oneof() {
            known.retain(|name, _| choice.fields().all(|other| other.name() != name));
        }
        known.insert(field.name().to_owned(), value);
    }
    known.into()
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use etcd_proto::etcdserverpb::RangeRequest;
    use futures::TryStreamExt as _;
    use tonic::Code;

    use super::super::paths::find;
    use super::*;
    use crate::rpc::Uploads;

    async fn ranges(text: &str) -> Result<Vec<RangeRequest>, Code> {
        let bytes = stream::iter(Vec::from(text)).map(|byte| Ok::<_, Status>(vec![byte]));
        let upload = Uploads::default().begin(Body::from_stream(bytes));
        let all = many(upload, find("kv/range").unwrap().input(), 200);
        let all = all.map_ok(|message| RangeRequest::decode(message).unwrap());
        all.try_collect().await.map_err(|status| status.code())
    }

    #[tokio::test]
    async fn both_spellings_count_and_unknown_fields_do_not() {
        let text = r#" {"range_end":"YQ==","limit":"3","sort_order":"DESCEND","x":["}\"\\"]}
            {"rangeEnd":"YQ==","limit":3,"sortOrder":2,"key":null} "#;
        let want = RangeRequest {
            range_end: "a".into(),
            limit: 3,
            sort_order: 2,
            ..RangeRequest::default()
        };
        assert_eq!(ranges(text).await, Ok(vec![want; 2]));
    }

    #[tokio::test]
    async fn mistakes_and_excess_are_refused() {
        let crowded = format!(r#"{{"x":[{}0]}}"#, "0,".repeat(20));
        for text in [r#"{"sort_order":"UP"}"#, r#"{"key":"a"}"#, "{", "[]", "}", "7", &crowded] {
            assert_eq!(ranges(text).await, Err(Code::InvalidArgument), "{text}");
        }
        for (name, length) in [("key", 400), ("x", 800)] {
            let text = format!(r#"{{"{name}":"{}"}}"#, "A".repeat(length));
            assert_eq!(ranges(&text).await, Err(Code::ResourceExhausted));
        }
    }
}
