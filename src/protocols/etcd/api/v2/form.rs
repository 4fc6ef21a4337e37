//! Reads the query and the body of a request for a key. The order of the checks is etcd's.

use std::collections::BTreeMap;

use base::go_format::{parse_bool, parse_unsigned, quoted};
use bytes::Bytes;
use etcd_v2::{Code, Failure, Method, Ttl, Write};
use percent_encoding::percent_decode;

/// A longer TTL is shortened to this, in seconds. Clients in Go can't represent much more.
const TTL_MAX: u64 = 9_000_000_000;

const FIELDS: [&str; 14] = [
    "dir",
    "noValueOnSuccess",
    "prevExist",
    "prevIndex",
    "prevValue",
    "quorum",
    "recursive",
    "refresh",
    "sorted",
    "stream",
    "ttl",
    "value",
    "wait",
    "waitIndex",
];

pub(super) enum KeyRequest {
    Get {
        recursive: bool,
        quorum: bool,
    },
    /// An `index` of 0 means the next change.
    Wait {
        recursive: bool,
        stream: bool,
        index: u64,
    },
    Write {
        write: Write,
        omits_nodes: bool,
    },
}

/// The first value of each known field.
pub(super) struct Form(BTreeMap<&'static str, Bytes>);

impl Form {
    pub(super) fn parse(body: &[u8], query: &[u8]) -> Result<Self, Failure> {
        let mut fields = BTreeMap::new();
        let pairs = [body, query].into_iter().flat_map(|part| part.split(|byte| *byte == b'&'));
        for pair in pairs.filter(|pair| !pair.is_empty()) {
            if pair.contains(&b';') {
                return Err(Code::InvalidForm.because("invalid semicolon separator in query"));
            }
            let mut parts = pair.splitn(2, |byte| *byte == b'=');
            let name = unescape(parts.next().unwrap_or_default())?;
            let value = unescape(parts.next().unwrap_or_default())?;
            if let Some(known) = FIELDS.into_iter().find(|known| name == known) {
                fields.entry(known).or_insert(value);
            }
        }
        Ok(Self(fields))
    }

    /// The request of an HTTP method. `now` is in milliseconds since 1970.
    pub(super) fn request(
        &self,
        method: &str,
        key: Bytes,
        now: u64,
    ) -> Result<KeyRequest, Failure> {
        let previous_index = self.number("prevIndex", Code::InvalidIndex)?;
        let index = self.number("waitIndex", Code::InvalidIndex)?;
        let recursive = self.flag("recursive")?;
        // Every listing is sorted.
        self.flag("sorted")?;
        let (wait, folder) = (self.flag("wait")?, self.flag("dir")?);
        let (quorum, stream) = (self.flag("quorum")?, self.flag("stream")?);
        if wait && method != "GET" {
            return Err(Code::InvalidField.because("\"wait\" can only be used with GET requests"));
        }
        if self.0.get("prevValue").is_some_and(Bytes::is_empty) {
            return Err(Code::PreviousValueRequired.because("\"prevValue\" cannot be empty"));
        }
        let omits_nodes = self.flag("noValueOnSuccess")?;
        let ttl = self.ttl(now)?;
        let previous_exists = self.choice("prevExist")?;
        let refresh = self.choice("refresh")? == Some(true);
        let (value, previous_value) = (self.bytes("value"), self.bytes("prevValue"));
        if refresh && !value.is_empty() {
            return Err(Code::RefreshWithValue.because("A value was provided on a refresh"));
        }
        if refresh && ttl.is_none() {
            return Err(Code::RefreshWithoutTtl.because("No TTL value set"));
        }
        let method = match method {
            "PUT" => Method::Put,
            "POST" => Method::Post,
            "DELETE" => Method::Delete,
            _ if wait && !quorum => return Ok(KeyRequest::Wait { recursive, stream, index }),
            _ => return Ok(KeyRequest::Get { recursive, quorum }),
        };
        let write = Write {
            method,
            key,
            value,
            folder,
            recursive,
            ttl,
            refresh,
            previous_exists,
            previous_value,
            previous_index,
        };
        write.target(0)?;
        Ok(KeyRequest::Write { write, omits_nodes })
    }

    fn bytes(&self, name: &str) -> Bytes {
        self.0.get(name).cloned().unwrap_or_default()
    }

    fn number(&self, name: &str, code: Code) -> Result<u64, Failure> {
        let Some(text) = self.0.get(name) else { return Ok(0) };
        let number = str::from_utf8(text).ok().and_then(|text| parse_unsigned(text).ok());
        number.ok_or_else(|| code.because(format!("invalid value for \"{name}\"")))
    }

    fn choice(&self, name: &str) -> Result<Option<bool>, Failure> {
        let Some(text) = self.0.get(name) else { return Ok(None) };
        let choice = str::from_utf8(text).ok().and_then(parse_bool);
        choice
            .map(Some)
            .ok_or_else(|| Code::InvalidField.because(format!("invalid value for {name}")))
    }

    /// Unlike that of a choice, the error of a flag has the name in quotes.
    fn flag(&self, name: &str) -> Result<bool, Failure> {
        let choice = self
            .choice(name)
            .map_err(|failure| failure.code.because(format!("invalid value for \"{name}\"")));
        Ok(choice? == Some(true))
    }

    fn ttl(&self, now: u64) -> Result<Option<Ttl>, Failure> {
        if self.bytes("ttl").is_empty() {
            return Ok(None);
        }
        let seconds = self.number("ttl", Code::InvalidTtl)?.min(TTL_MAX);
        Ok(Some(Ttl { seconds, expiration: now + seconds * 1000 }))
    }
}

fn unescape(text: &[u8]) -> Result<Bytes, Failure> {
    for start in (0..text.len()).filter(|&start| text[start] == b'%') {
        let escape = &text[start..text.len().min(start + 3)];
        if !matches!(escape, [_, high, low] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit())
        {
            return Err(Code::InvalidForm.because(format!(
                "invalid URL escape {}",
                quoted(&String::from_utf8_lossy(escape))
            )));
        }
    }
    let spaced: Vec<u8> = text.iter().map(|&byte| if byte == b'+' { b' ' } else { byte }).collect();
    Ok(percent_decode(&spaced).collect())
}
