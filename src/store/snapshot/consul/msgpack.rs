//! Reads the MessagePack of Consul's snapshots as Go does.
//!
//! Consul writes both strings and bytes in the old `raw` format, so a string need not be UTF-8.

use rmpv::decode::{Error, read_value_ref_with_max_depth};
use serde_json::{Map, Number, Value};

/// Maximum nesting depth of a value. Consul's records have seven levels.
const DEPTH_MAX: usize = 64;

/// A decoded value, which borrows from the input.
pub(crate) type Packed<'a> = rmpv::ValueRef<'a>;

/// Why the input has no value.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("cut short")]
    Truncated,
    #[error("nested deeper than {DEPTH_MAX}")]
    TooDeep,
}

/// Decodes the first value of `rest` and removes its bytes from `rest`.
pub fn read<'a>(rest: &mut &'a [u8]) -> Result<Packed<'a>, Unreadable> {
    // The library counts two steps for each level.
    read_value_ref_with_max_depth(rest, 2 * DEPTH_MAX).map_err(|error| match error {
        Error::DepthLimitExceeded => Unreadable::TooDeep,
        Error::InvalidMarkerRead(_) | Error::InvalidDataRead(_) => Unreadable::Truncated,
    })
}

/// Reads the parts of a value. A missing part, or one of another type, is empty, as in Go.
pub trait PackedExt {
    /// The value of this key in a map.
    fn field(&self, name: &str) -> &Self;
    /// The bytes of a string or of a binary value.
    fn bytes(&self) -> &[u8];
    /// The value of a non-negative integer.
    fn unsigned(&self) -> u64;
    /// Converts the value to JSON. Invalid UTF-8 is replaced by U+FFFD.
    fn to_json(&self) -> Value;
}

impl PackedExt for Packed<'_> {
    fn field(&self, name: &str) -> &Self {
        const NIL: &Packed<'_> = &Packed::Nil;
        let Self::Map(pairs) = self else { return NIL };
        pairs.iter().find(|(key, _)| key.bytes() == name.as_bytes()).map_or(NIL, |(_, value)| value)
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Self::String(text) => text.as_bytes(),
            Self::Binary(bytes) | Self::Ext(_, bytes) => bytes,
            _ => &[],
        }
    }

    fn unsigned(&self) -> u64 {
        self.as_u64().unwrap_or_default()
    }

    fn to_json(&self) -> Value {
        let text = |raw: &Self| String::from_utf8_lossy(raw.bytes()).into_owned();
        match self {
            Self::Nil => Value::Null,
            Self::Boolean(value) => Value::Bool(*value),
            Self::Integer(number) => number.as_i64().map_or(self.unsigned().into(), Value::from),
            Self::F32(number) => float((*number).into()),
            Self::F64(number) => float(*number),
            Self::String(_) | Self::Binary(_) | Self::Ext(..) => Value::String(text(self)),
            Self::Array(items) => items.iter().map(Self::to_json).collect(),
            Self::Map(pairs) => {
                let pairs = pairs.iter().map(|(key, value)| (text(key), value.to_json()));
                Value::Object(pairs.collect::<Map<_, _>>())
            }
        }
    }
}

/// Converts to an integer if the number has no fraction.
fn float(number: f64) -> Value {
    let whole = format!("{number}").parse::<i64>().ok().map(Number::from);
    whole.or_else(|| Number::from_f64(number)).map_or(Value::Null, Value::Number)
}

/// Encodes a value for tests.
#[cfg(any(test, feature = "fuzz"))]
pub fn encode(value: &Value, out: &mut Vec<u8>) {
    fn pack(value: &Value) -> rmpv::Value {
        match value {
            Value::Null => rmpv::Value::Nil,
            Value::Bool(truth) => (*truth).into(),
            Value::Number(number) => number.as_i64().expect("it is whole").into(),
            Value::String(text) => text.as_str().into(),
            Value::Array(items) => items.iter().map(pack).collect(),
            Value::Object(fields) => rmpv::Value::Map(
                fields.iter().map(|(name, it)| (name.as_str().into(), pack(it))).collect(),
            ),
        }
    }
    rmpv::encode::write_value(out, &pack(value)).expect("a vector takes all");
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn decoded(mut bytes: &[u8]) -> Result<Value, String> {
        let value = read(&mut bytes).map_err(|why| why.to_string())?.to_json();
        if bytes.is_empty() { Ok(value) } else { Err(format!("{} bytes left", bytes.len())) }
    }

    #[test]
    fn every_format_is_decoded() {
        for (bytes, want) in [
            (&b"\x07"[..], json!(7)),
            (b"\xff", json!(-1)),
            (b"\xc0", json!(null)),
            (b"\xc3", json!(true)),
            (b"\xa2hi", json!("hi")),
            (b"\xd9\x02hi", json!("hi")),
            (b"\xc4\x02hi", json!("hi")),
            (b"\xda\x00\x02hi", json!("hi")),
            (b"\xdb\x00\x00\x00\x02hi", json!("hi")),
            (b"\xcc\xc8", json!(200)),
            (b"\xcd\x01\x00", json!(256)),
            (b"\xce\x00\x01\x00\x00", json!(65536)),
            (b"\xcf\xff\xff\xff\xff\xff\xff\xff\xff", json!(u64::MAX)),
            (b"\xd0\x80", json!(-128)),
            (b"\xd1\xff\x00", json!(-256)),
            (b"\xd2\xff\xff\xff\xff", json!(-1)),
            (b"\xd3\x00\x00\x00\x02\x54\x0b\xe4\x00", json!(10_000_000_000_i64)),
            (b"\xcb\x3f\xf0\x00\x00\x00\x00\x00\x00", json!(1)),
            (b"\xca\x3f\x00\x00\x00", json!(0.5)),
            (b"\x92\x01\x02", json!([1, 2])),
            (b"\xdc\x00\x01\x01", json!([1])),
            (b"\xdd\x00\x00\x00\x01\x01", json!([1])),
            (b"\x81\xa1a\x80", json!({"a": {}})),
            (b"\xde\x00\x01\xa1a\xc2", json!({"a": false})),
            (b"\xdf\x00\x00\x00\x01\xa1a\xc2", json!({"a": false})),
            (b"\xd4\x01x", json!("x")),
            (b"\xc7\x01\x05x", json!("x")),
            (b"\xa1\xff", json!("\u{fffd}")),
        ] {
            assert_eq!(decoded(bytes), Ok(want), "{bytes:?}");
        }
    }

    #[test]
    fn invalid_input_fails_without_reserving_memory() {
        for bytes in [
            &b""[..],
            b"\xa5hi",
            b"\xdb\xff\xff\xff\xffx",
            b"\xdd\xff\xff\xff\xff\x01",
            b"\xdf\xff\xff\xff\xff\x01\x01",
            b"\xc9\xff\xff\xff\xff\x01",
            b"\x81\xa1a",
            b"\xcf\x00",
        ] {
            assert!(decoded(bytes).is_err(), "{bytes:?}");
        }
        assert!(decoded(&[0x91; 100]).unwrap_err().contains("nested deeper"));
    }
}
