//! Reads the Docker client's `config.json`, and the settings in it that Docker Compose honours. `images` takes the
//! credentials from it, and `proxies` the proxies.
//!
//! As for the Docker client, a file that can't be used causes a warning and no failure, and the case of a field's name
//! doesn't matter.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base::encoding::{EncodingError, decode_text};
use base::environment::all_variables;
use serde_json::{Map, Value};
use tokio::io::AsyncReadExt as _;

use crate::images::Keychain;

/// Maximum size of a file, in bytes.
const FILE_BYTES_MAX: usize = 1 << 20;

/// Why a file can't be used. The text never quotes a value, because the file has passwords.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    #[error(transparent)]
    Unreadable(#[from] std::io::Error),
    #[error("it is larger than {FILE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("{0}")]
    Encoding(EncodingError),
    /// Errors of syntax quote nothing.
    #[error("unexpected JSON: {0}")]
    Syntax(serde_json::Error),
    #[error("it has no JSON object")]
    NoObject,
    #[error("`{field}` is not {wanted}")]
    WrongType { field: &'static str, wanted: &'static str },
    #[error("Docker can't read UTF-16 or a byte-order mark; save the file as UTF-8 without one")]
    NotForDocker,
}

pub(crate) type Object = Map<String, Value>;

/// The content of a `config.json`.
#[derive(Default)]
pub(crate) struct ClientConfig {
    pub(crate) fields: Object,
    /// Whether it has UTF-16 or a byte-order mark, with which the Docker client ignores it.
    pub(crate) is_recoded: bool,
}

impl ClientConfig {
    /// Reads a file. One that is missing counts as empty.
    pub(crate) async fn read(path: &Path) -> Result<Self, ConfigError> {
        let file = match tokio::fs::File::open(path).await {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Ok(Self::default());
            }
            opened => opened?,
        };
        let mut bytes = Vec::new();
        if file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).await? > FILE_BYTES_MAX {
            return Err(ConfigError::TooLarge);
        }
        Self::parse(&bytes)
    }

    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, ConfigError> {
        let text = decode_text(bytes.to_vec()).map_err(ConfigError::Encoding)?;
        if text.trim_ascii().is_empty() {
            return Ok(Self::default());
        }

        match serde_json::from_str(&text).map_err(ConfigError::Syntax)? {
            Value::Object(fields) => Ok(Self { fields, is_recoded: text.as_bytes() != bytes }),
            Value::Null => Ok(Self::default()),
            _ => Err(ConfigError::NoObject),
        }
    }
}

/// What the user's files say about one subject.
#[derive(Debug)]
pub struct ClientSetting<T> {
    /// The value from the first file that has one.
    pub value: Option<T>,
    /// One line for each file before it that can't be used.
    pub warnings: Vec<String>,
}

/// Returns a text such as `psFormat` from the user's files.
pub async fn client_setting(name: &'static str) -> ClientSetting<String> {
    let files = Keychain::new(all_variables().collect()).files();
    find_text(&files, name).await
}

pub(crate) async fn find_text(files: &[PathBuf], name: &'static str) -> ClientSetting<String> {
    find(files, name, |config| Ok(text(&config.fields, name)?.map(str::to_owned))).await
}

/// Asks one file after the other, until `take` returns a value. `subject` names that in warnings.
pub(crate) async fn find<T>(
    files: &[PathBuf],
    subject: &str,
    mut take: impl FnMut(&ClientConfig) -> Result<Option<T>, ConfigError>,
) -> ClientSetting<T> {
    let mut warnings = Vec::new();
    for file in files {
        match ClientConfig::read(file).await.and_then(|config| take(&config)) {
            Ok(None) => {}
            Ok(value) => return ClientSetting { value, warnings },
            Err(error) => {
                warnings.push(format!("can't read {subject} from {}: {error}", file.display()));
            }
        }
    }
    ClientSetting { value: None, warnings }
}

/// Finds a field as Go's JSON decoder does: in any case, the last one of several, and without `null`.
fn field<'a>(object: &'a Object, name: &str) -> Option<&'a Value> {
    let found =
        object.iter().rfind(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_null());
    found.map(|(_, value)| value)
}

/// The text in a field, unless that is missing or empty.
pub(crate) fn text<'a>(
    object: &'a Object,
    name: &'static str,
) -> Result<Option<&'a str>, ConfigError> {
    match field(object, name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok((!text.is_empty()).then_some(text.as_str())),
        Some(_) => Err(ConfigError::WrongType { field: name, wanted: "a string" }),
    }
}

/// The entries of a field that maps names to values. `convert` returns `None` for a value that is not `wanted`.
pub(crate) fn entries<'a, T>(
    object: &'a Object,
    name: &'static str,
    wanted: &'static str,
    convert: impl Fn(&'a Value) -> Option<T>,
) -> Result<BTreeMap<&'a str, T>, ConfigError> {
    let Some(value) = field(object, name) else { return Ok(BTreeMap::new()) };
    let converted = value.as_object().and_then(|all| {
        let present = all.iter().filter(|(_, value)| !value.is_null());
        present.map(|(key, value)| Some((key.as_str(), convert(value)?))).collect()
    });
    converted.ok_or(ConfigError::WrongType { field: name, wanted })
}

/// The same for a field whose values are objects.
pub(crate) fn objects<'a>(
    object: &'a Object,
    name: &'static str,
) -> Result<BTreeMap<&'a str, &'a Object>, ConfigError> {
    entries(object, name, "an object of objects", Value::as_object)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the setting or `none`, and then the warnings.
    async fn look_up(config: &[u8]) -> String {
        let folder = tempfile::tempdir().unwrap();
        let files = ["missing", "config.json"].map(|name| folder.path().join(name));
        std::fs::write(&files[1], config).unwrap();

        let ClientSetting { value, warnings } = find_text(&files, "detachKeys").await;
        let warnings = warnings.concat().replace(folder.path().to_str().unwrap(), "");
        format!("{} {warnings}", value.as_deref().unwrap_or("none")).trim().to_owned()
    }

    #[tokio::test]
    async fn a_setting_is_found_however_the_file_was_saved() {
        let marked = "\u{feff}{\r\n\t\"detachKeys\": \"x\"\r\n}\r\n";
        let utf16: Vec<_> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (config, expected) in [
            (marked.as_bytes(), "x"),
            (&utf16, "x"),
            (br#"{"DETACHKEYS": "x", "unknown": [1]}"#, "x"),
            (br#"{"detachKeys": "y", "detachkeys": "x", "DetachKeys": null}"#, "x"),
            (br#"{"detachKeys": ""}"#, "none"),
            (b"null", "none"),
            (b" \r\n", "none"),
            (b"", "none"),
        ] {
            assert_eq!(look_up(config).await, expected, "{}", config.escape_ascii());
        }
    }

    #[tokio::test]
    async fn a_file_that_cannot_be_used_gives_a_warning_with_the_cause() {
        for (config, cause) in [
            (
                &br#"{"detachKeys": "x",}"#[..],
                "unexpected JSON: trailing comma at line 1 column 20",
            ),
            (br#"{"detachKeys": ["x"]}"#, "`detachKeys` is not a string"),
            (&vec![b' '; FILE_BYTES_MAX + 1], "it is larger than 1048576 bytes"),
            (br#""hunter2""#, "it has no JSON object"),
            (
                b"{\"detachKeys\": \"\xe9\"}",
                "line 1 is not UTF-8 (byte 0xe9); save the file as UTF-8",
            ),
        ] {
            let expected = format!("none can't read detachKeys from /config.json: {cause}");
            assert_eq!(look_up(config).await, expected);
        }
    }
}
