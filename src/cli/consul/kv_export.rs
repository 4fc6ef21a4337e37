//! `kv export` and `kv import`: copies keys between clusters as JSON.

use anyhow::{Context as _, Result};
use base::encoding::decode_text;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cli_base::api::Api;
use cli_base::console::{Console, DONE};
use cli_base::hints::Cause;
use cli_base::input::{decode_base64, read_input};
use cli_base::target::Servers;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::kv::{Pair, key_path, list};

/// Prints keys as JSON.
///
/// It prints all keys with the prefix, in the form that "kv import" reads.
#[derive(Debug, clap::Args)]
pub(super) struct Export {
    #[command(flatten)]
    target: Servers,
    #[arg(value_name = "PREFIX")]
    args: Vec<String>,
}

/// Imports the output of "kv export".
///
/// DATA is the JSON, @ and the name of a file, or - for standard input.
#[derive(Debug, clap::Args)]
pub(super) struct Import {
    #[command(flatten)]
    target: Servers,
    #[arg(value_name = "DATA")]
    args: Vec<String>,
}

/// A key in the form of `kv export`.
#[derive(Debug, Serialize, Deserialize)]
struct Exported {
    key: String,
    #[serde(default)]
    flags: u64,
    #[serde(default)]
    value: String,
}

impl Export {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let prefix = match self.args.as_slice() {
            [] => "",
            [prefix] => prefix.strip_prefix('/').unwrap_or(prefix),
            more => return console.wrong_number_of_arguments(1, more.len()),
        };
        let found = list::<Pair>(&self.target.open()?, prefix, &[("recurse", "")]).await?;
        let entries = found.into_iter().map(|pair| Exported {
            key: pair.key,
            flags: pair.flags,
            value: pair.value.unwrap_or_default(),
        });
        let entries: Vec<_> = entries.collect();
        let indent = serde_json::ser::PrettyFormatter::with_indent(b"\t");
        let mut text = Vec::new();
        entries.serialize(&mut serde_json::Serializer::with_formatter(&mut text, indent))?;
        console.print(String::from_utf8_lossy(&text))?;
        Ok(DONE)
    }
}

impl Import {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let data = match self.args.as_slice() {
            [] => return console.fail("Error! Missing DATA argument"),
            [data] => read_input(data),
            more => {
                let count = more.len();
                return console
                    .because(Cause::TooManyArguments)
                    .fail(format_args!("Error! Too many arguments (expected 1, got {count})"));
            }
        };
        let data = match data {
            Ok(data) => data,
            Err(error) => return console.fail(format_args!("Error! {error:#}")),
        };
        let entries: Vec<Exported> = match read_exported(data) {
            Ok(entries) => entries,
            Err(why) => return console.fail(format_args!("Cannot unmarshal data: {why}")),
        };
        // All values are decoded before the first write, so that an invalid value does not cause a
        // partial import.
        let mut pairs = Vec::with_capacity(entries.len());
        for entry in entries {
            match decode_base64(entry.value.as_bytes()) {
                Ok(value) => pairs.push((entry, value)),
                Err(why) => {
                    let key = entry.key;
                    return console
                        .fail(format_args!("Error base 64 decoding value for key {key}: {why}"));
                }
            }
        }
        // Keys whose names a server may refuse are written first, so that a refusal stops the
        // import before the other keys are written.
        pairs.sort_by_key(|(entry, _)| key_path(&entry.key).fragile_name().is_none());
        let api = self.target.open()?;
        for (entry, value) in pairs {
            let written = entry.write(&api, value).await;
            let key = entry.key;
            let failed = || format!("Error! Failed writing data for key {key}");
            if !written.with_context(failed)? {
                return console.fail(failed());
            }
            console.print(format_args!("Imported: {key}"))?;
            // Consul refuses such a key. It is written here, so that every export can be imported.
            if key.starts_with('/') {
                let why = "begins with a slash. \"kv get\" and \"kv delete\" remove that slash, and so reach another key";
                console.print_error(format_args!("Warning: the key {key:?} {why}"))?;
            }
        }
        Ok(DONE)
    }
}

impl Exported {
    /// Writes the key with its decoded value. Returns false if the key was not written.
    ///
    /// Servers reject a path with characters that cannot be printed, with status 400 and an empty
    /// body. Such a key is written by a transaction, which has the key in its body.
    async fn write(&self, api: &Api, value: Vec<u8>) -> Result<bool> {
        let Self { key, flags, value: _ } = self;
        let encoded = BASE64_STANDARD.encode(&value);
        let query = flags.to_string();
        let answer = api.send(Method::PUT, key_path(key), &[("flags", &query)], value).await?;
        if answer.status != 400 || !answer.body.is_empty() {
            return answer.expect_ok()?.flag();
        }
        let set = json!([{"KV": {"Verb": "set", "Key": key, "Flags": flags, "Value": encoded}}]);
        let done = api.put("txn", &[], serde_json::to_vec(&set)?).await?;
        Ok(done.json::<Value>()?["Results"].is_array())
    }
}

/// Parses an export, or what the HTTP API returns for a prefix. As in Go, the case of field names
/// does not matter, and `null` means an empty value.
fn read_exported(data: Vec<u8>) -> Result<Vec<Exported>, String> {
    let text = decode_text(data).map_err(|error| error.to_string())?;
    let entries: Option<Vec<serde_json::Map<String, Value>>> =
        serde_json::from_str(&text).map_err(|error| error.to_string())?;
    let normalize = |entry: serde_json::Map<String, Value>| {
        let fields = entry.into_iter().filter(|(_, value)| !value.is_null());
        fields.map(|(name, value)| (name.to_lowercase(), value)).collect()
    };
    let read = |(entry, number): (Value, usize)| {
        let key = &entry["key"];
        Exported::deserialize(&entry).map_err(|why| format!("{why} in entry {number}, key {key}"))
    };
    entries.unwrap_or_default().into_iter().map(normalize).zip(1..).map(read).collect()
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    const PAIR: &str = r#"[{"LockIndex":1,"Key":"a/b","Flags":42,"Value":"eA==",
        "CreateIndex":2,"ModifyIndex":3}]"#;

    #[test]
    fn output_of_export_is_consuls() {
        let (code, out, _, _) = COMMANDS.run_with(&["kv", "export", "a"], &[(200, PAIR)]);
        let json =
            "[\n\t{\n\t\t\"key\": \"a/b\",\n\t\t\"flags\": 42,\n\t\t\"value\": \"eA==\"\n\t}\n]\n";
        assert_eq!((code, out.as_str()), (0, json));
        let (code, out, _, _) = COMMANDS.run_with(&["kv", "export"], &[(404, "")]);
        assert_eq!((code, out.as_str()), (0, "[]\n"));
    }

    #[test]
    fn files_of_the_api_and_of_other_tools_are_imported() {
        let of_api = r#"[{"LockIndex":0,"Key":"a/","Flags":0,"Value":null,"CreateIndex":1}]"#;
        let wrapped = r#"[{"key":"a","flags":0,"value":"aGVs\nbG8=\n"}]"#;
        let utf16 = format!("\u{feff}{wrapped}\r\n");
        let utf16 = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        let marked = format!("\u{feff}{wrapped}");
        let file = tempfile::NamedTempFile::new().unwrap();
        let name = format!("@{}", file.path().display());
        for (bytes, request) in [
            (of_api.as_bytes(), "PUT /v1/kv/a/?flags=0"),
            (wrapped.as_bytes(), "PUT /v1/kv/a?flags=0 hello"),
            (marked.as_bytes(), "PUT /v1/kv/a?flags=0 hello"),
            (utf16.as_slice(), "PUT /v1/kv/a?flags=0 hello"),
        ] {
            std::fs::write(file.path(), bytes).unwrap();
            let (code, _, err, requests) =
                COMMANDS.run_with(&["kv", "import", &name], &[(200, "true")]);
            assert_eq!((code, err.as_str()), (0, ""), "{request}");
            assert_eq!(requests, [request]);
        }
        assert_eq!(COMMANDS.run_with(&["kv", "import", "null"], &[]).0, 0);
        std::fs::write(file.path(), b"[{\"key\": \"\xe9\"}]").unwrap();
        let (code, _, err, _) = COMMANDS.run_with(&["kv", "import", &name], &[]);
        let why = "line 1 is not UTF-8 (byte 0xe9); save the file as UTF-8";
        assert_eq!((code, err), (1, format!("Cannot unmarshal data: {why}\n")));
    }

    #[test]
    fn a_key_that_other_commands_cannot_name_is_warned_about() {
        let (code, _, err, _) =
            COMMANDS.run_with(&["kv", "import", r#"[{"key":"/a"}]"#], &[(200, "true")]);
        assert!(
            code == 0 && err.starts_with("Warning: the key \"/a\" begins with a slash"),
            "{err}"
        );
    }

    #[test]
    fn names_of_imported_fields_may_have_any_case() {
        let line = ["kv", "import", r#"[{"KEY":"i","Flags":3,"value":"aGk="}]"#];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, "true")]);
        assert_eq!((code, out.as_str()), (0, "Imported: i\n"));
        assert_eq!(requests, ["PUT /v1/kv/i?flags=3 hi"]);
        let (code, _, err, _) = COMMANDS.run_with(&["kv", "import"], &[]);
        assert_eq!((code, err.as_str()), (1, "Error! Missing DATA argument\n"));
    }
}
