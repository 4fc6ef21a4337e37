//! `kv`: reads, writes and deletes keys. `kv_export.rs` holds the commands that copy many keys.

use anyhow::{Context as _, Result};
use base::terminal::escaped;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cli_base::api::{Api, Query};
use cli_base::columns::pairs;
use cli_base::console::{Console, DONE};
use cli_base::hints::Cause;
use cli_base::input::{decode_base64, read_input};
use cli_base::listing::{Listing, print_json};
use cli_base::path::ApiPath;
use cli_base::target::Servers;
use config::read_integer;
use reqwest::Method;
use serde::{Deserialize, Serialize};

use super::kv_export::{Export, Import};

/// The text that Consul's command line prints before the error of a read.
const QUERYING: &str = "Error querying Consul agent";

/// Reads and writes the key-value store.
#[derive(Debug, clap::Subcommand)]
pub(super) enum Kv {
    Get(Get),
    Put(Put),
    Delete(Delete),
    Export(Export),
    Import(Import),
}

/// Prints a value, or lists keys.
///
/// At a terminal, control characters in a value are escaped. A file or a pipe gets the value unchanged.
///
/// With --format json, values are in base64, as in the HTTP API.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub(super) struct Get {
    #[command(flatten)]
    target: Servers,
    /// Show values in base64.
    #[arg(long)]
    base64: bool,
    /// Show the indexes, flags and session too.
    #[arg(long)]
    detailed: bool,
    /// List the names of all keys with the prefix, without values.
    #[arg(long)]
    keys: bool,
    /// Show all keys with the prefix.
    #[arg(long)]
    recurse: bool,
    /// With --keys, list only the part of each key up to the first separator after the prefix.
    #[arg(long, value_name = "string", default_value = "/")]
    separator: String,
    #[command(flatten)]
    listing: Listing,
    #[arg(value_name = "KEY_OR_PREFIX")]
    args: Vec<String>,
}

/// Writes a key.
///
/// DATA is the value, @ and the name of a file, or - for standard input. If only one word follows KEY, that word is the
/// value, even if it looks like a flag.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub(super) struct Put {
    #[command(flatten)]
    target: Servers,
    /// Acquire the lock on the key for --session.
    #[arg(long)]
    acquire: bool,
    /// Decode DATA from base64.
    #[arg(long)]
    base64: bool,
    /// Write only if the modify index of the key is still --modify-index; 0 means that the key must
    /// not exist.
    #[arg(long)]
    cas: bool,
    /// Number to store with the value.
    #[arg(long, value_name = "uint", default_value_t = 0)]
    #[arg(value_parser = read_integer::<u64>)]
    flags: u64,
    /// Index for --cas.
    #[arg(long = "modify-index", value_name = "uint")]
    #[arg(value_parser = read_integer::<u64>)]
    modify_index: Option<u64>,
    /// Release the lock that --session holds on the key.
    #[arg(long)]
    release: bool,
    /// Id of the session for --acquire and --release.
    #[arg(long, value_name = "id", default_value = "")]
    session: String,
    #[arg(value_name = "KEY [DATA]", allow_hyphen_values = true)]
    args: Vec<String>,
}

/// Deletes a key or a prefix.
#[derive(Debug, clap::Args)]
pub(super) struct Delete {
    #[command(flatten)]
    target: Servers,
    /// Delete only if the modify index of the key is still --modify-index.
    #[arg(long)]
    cas: bool,
    /// Index for --cas.
    #[arg(long = "modify-index", value_name = "uint", default_value_t = 0)]
    #[arg(value_parser = read_integer::<u64>)]
    modify_index: u64,
    /// Delete all keys with the prefix.
    #[arg(long)]
    recurse: bool,
    #[arg(value_name = "KEY_OR_PREFIX")]
    args: Vec<String>,
}

/// A key as the HTTP API returns it.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Pair {
    pub(super) key: String,
    pub(super) flags: u64,
    /// The value in base64; `None` if it is empty.
    pub(super) value: Option<String>,
    #[serde(default)]
    session: String,
    lock_index: u64,
    create_index: u64,
    modify_index: u64,
}

impl Kv {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Get(get) => get.run(console).await,
            Self::Put(put) => put.run(console).await,
            Self::Delete(delete) => delete.run(console).await,
            Self::Export(export) => export.run(console).await,
            Self::Import(import) => import.run(console).await,
        }
    }
}

impl Get {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let key = match self.args.as_slice() {
            [] => "",
            [key] => key.strip_prefix('/').unwrap_or(key),
            more => return console.wrong_number_of_arguments(1, more.len()),
        };
        if key.is_empty() && !self.recurse && !self.keys {
            return console.fail("Error! Missing KEY argument");
        }
        let api = self.target.open()?;
        if self.keys {
            let query = [("keys", ""), ("separator", self.separator.as_str())];
            let keys = list::<String>(&api, key, &query).await?;
            if self.listing.is_json() {
                return print_json(&keys, console).map(|()| DONE);
            }
            for key in keys {
                console.print(key)?;
            }
        } else if self.recurse {
            let pairs = list::<Pair>(&api, key, &[("recurse", "")]).await?;
            if self.listing.is_json() {
                return print_json(&pairs, console).map(|()| DONE);
            }
            for (at, pair) in pairs.iter().enumerate() {
                if at > 0 && self.detailed {
                    console.print("")?;
                }
                self.show(pair, console)?;
            }
        } else {
            let found = list::<Pair>(&api, key, &[]).await?;
            let Some(pair) = found.first() else {
                return console.fail(format_args!("Error! No key exists at: {key}"));
            };
            if self.listing.is_json() {
                return print_json(pair, console).map(|()| DONE);
            }
            self.show(pair, console)?;
        }
        Ok(DONE)
    }

    fn show(&self, pair: &Pair, console: &mut Console<'_>) -> Result<()> {
        let encoded = pair.value.as_deref().unwrap_or_default();
        let value = if self.base64 {
            encoded.as_bytes().to_vec()
        } else {
            BASE64_STANDARD.decode(encoded)?
        };
        if self.detailed {
            let session = if pair.session.is_empty() { "-" } else { &pair.session };
            let head = pairs(&[
                ("CreateIndex", pair.create_index.to_string()),
                ("Flags", pair.flags.to_string()),
                ("Key", pair.key.clone()),
                ("LockIndex", pair.lock_index.to_string()),
                ("ModifyIndex", pair.modify_index.to_string()),
                ("Session", session.to_owned()),
            ]);
            write!(console.out, "{}\nValue", escaped(&head))?;
            if !value.is_empty() {
                console.out.write_all(b"            ")?;
            }
        } else if self.recurse {
            write!(console.out, "{}:", escaped(&pair.key))?;
        }
        if console.is_terminal {
            return console.print(String::from_utf8_lossy(&value));
        }
        console.out.write_all(&value)?;
        console.print("")
    }
}

/// The name of the flag that a value looks like. It leaves out what follows a `=`, which may be a token.
fn resembled_flag(value: &str) -> Option<&str> {
    let flag = value.split('=').next()?;
    let name = flag.strip_prefix('-')?;
    let resembles = if let Some(long) = name.strip_prefix('-') {
        long.starts_with(|sign: char| sign.is_ascii_lowercase())
            && long.chars().all(|sign| sign.is_ascii_alphanumeric() || sign == '-')
    } else {
        let put = <Put as clap::Args>::augment_args(clap::Command::new("put"));
        matches!(name, "h" | "help") || put.get_arguments().any(|arg| arg.get_long() == Some(name))
    };
    resembles.then_some(flag)
}

impl Put {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let (key, data) = match self.args.as_slice() {
            [] => return console.fail("Error! Missing KEY argument"),
            [key] => (key, ""),
            [key, data] => (key, data.as_str()),
            more => {
                let count = more.len();
                return console.because(Cause::TooManyArguments).fail(format_args!(
                    "Error! Too many arguments (expected 1 or 2, got {count})"
                ));
            }
        };
        if let Some(flag) = resembled_flag(data) {
            console.print_error(format_args!(
                "Warning: {flag} is stored as the value, because it is the only word after the key. If you meant a \
                 flag, put it before the key."
            ))?;
        }
        let mut data = match read_input(data) {
            Ok(data) => data,
            Err(error) => return console.fail(format_args!("Error! {error:#}")),
        };
        if self.base64 {
            data = match decode_base64(&data) {
                Ok(data) => data,
                Err(why) => {
                    return console.fail(format_args!("Error! Cannot base 64 decode data: {why}"));
                }
            };
        }
        if self.cas && self.modify_index.is_none() {
            return console.fail("Must specify -modify-index with -cas!");
        }
        if (self.acquire || self.release) && self.session.is_empty() {
            return console.fail("Error! Missing -session (required with -acquire and -release)");
        }
        let failed = "Error! Failed writing data";
        if key.starts_with('/') {
            let why = format!("Invalid key. Key must not begin with a '/': {key}");
            return console.fail(format_args!("{failed}: {why}"));
        }
        let written = self.send(key, data).await.context(failed)?;
        let (good, bad) = if self.cas {
            ("Data written to", format!("Error! Did not write to {key}: CAS failed"))
        } else if self.acquire {
            ("Lock acquired on", "Error! Did not acquire lock".to_owned())
        } else if self.release {
            ("Lock released on", "Error! Did not release lock".to_owned())
        } else {
            ("Data written to", format!("Error! Did not write to {key}"))
        };
        if !written {
            return console.fail(bad);
        }
        console.print(format_args!("Success! {good}: {key}"))?;
        Ok(DONE)
    }

    /// Sends the write. Returns false if the key was not written, because the condition of --cas,
    /// --acquire or --release did not hold.
    async fn send(&self, key: &str, data: Vec<u8>) -> Result<bool> {
        let flags = self.flags.to_string();
        let index = self.modify_index.unwrap_or_default().to_string();
        let mut query = vec![("flags", flags.as_str())];
        if self.cas {
            query.push(("cas", &index));
        } else if self.acquire {
            query.push(("acquire", &self.session));
        } else if self.release {
            query.push(("release", &self.session));
        }
        self.target.open()?.put(key_path(key), &query, data).await?.flag()
    }
}

impl Delete {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let key = match self.args.as_slice() {
            [] => "",
            // If $TENANT is empty, the shell replaces "$TENANT/" by "/". Consul's command line
            // would then delete all keys.
            [slashes] if self.recurse && is_slashes(slashes) => {
                return console.fail(format_args!(
                    "Error! The prefix {slashes:?} has only slashes; nothing was deleted. To \
                     delete all keys, leave the prefix out: kv delete --recurse"
                ));
            }
            [key] => key.strip_prefix('/').unwrap_or(key),
            more => return console.wrong_number_of_arguments(1, more.len()),
        };
        if key.is_empty() && !self.recurse {
            return console.fail("Error! Missing KEY argument");
        }
        if self.cas && self.modify_index == 0 {
            return console.fail("Must specify -modify-index with -cas!");
        }
        if !self.cas && self.modify_index != 0 {
            return console.fail("Cannot specify -modify-index without -cas!");
        }
        if self.recurse && self.cas {
            return console.fail("Cannot specify both -cas and -recurse!");
        }
        let api = self.target.open()?;
        let delete = async |query| api.delete(key_path(key), query).await?.flag();
        let failed = || format!("Error! Did not delete key {key}");
        if self.recurse {
            delete(&[("recurse", "")]).await.with_context(failed)?;
            console.print(format_args!("Success! Deleted keys with prefix: {key}"))?;
            return Ok(DONE);
        }
        let index = self.modify_index.to_string();
        let query = [("cas", index.as_str())];
        let query = if self.cas { &query[..] } else { &[] };
        if !delete(query).await.with_context(failed)? {
            return console.fail(format_args!("Error! Did not delete key {key}: CAS failed"));
        }
        console.print(format_args!("Success! Deleted key: {key}"))?;
        Ok(DONE)
    }
}

/// The path of a key or prefix in the HTTP API.
pub(super) fn key_path(key: &str) -> ApiPath {
    ApiPath::named("kv/", key)
}

/// Whether a text has only slashes.
fn is_slashes(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte == b'/')
}

/// Reads the keys that a request returns. The list is empty if there are none.
pub(super) async fn list<T: serde::de::DeserializeOwned>(
    api: &Api,
    key: &str,
    query: Query<'_>,
) -> Result<Vec<T>> {
    let answer = api.send(Method::GET, key_path(key), query, Vec::new()).await;
    let answer = answer.context(QUERYING)?;
    if answer.is_no_key() {
        return Ok(Vec::new());
    }
    answer.expect_ok().and_then(|answer| answer.stored()).context(QUERYING)
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn a_value_that_looks_like_a_flag_is_named_without_its_secret() {
        for (value, flag) in [
            ("--acquire", Some("--acquire")),
            ("-token=secret", Some("-token")),
            ("--flgs=1", Some("--flgs")),
            ("-h", Some("-h")),
            ("-5", None),
            ("-", None),
            ("-Xmx1g", None),
            ("-----BEGIN KEY-----", None),
            ("--a b", None),
        ] {
            assert_eq!(super::resembled_flag(value), flag, "{value}");
        }
    }

    const PAIR: &str = r#"[{"LockIndex":1,"Key":"a/b","Flags":42,"Value":"eA==",
        "CreateIndex":2,"ModifyIndex":3}]"#;
    const EMPTY: &str = r#"[{"LockIndex":0,"Key":"a","Flags":0,"Value":null,
        "CreateIndex":2,"ModifyIndex":3,"Session":"s"}]"#;

    #[test]
    fn a_number_with_a_leading_zero_is_octal() {
        let (.., requests) = COMMANDS.run_with(&["kv", "put", "-flags=052", "a"], &[(200, "true")]);
        assert!(requests[0].contains("flags=42"), "{requests:?}");
    }

    #[test]
    fn output_of_get_is_consuls() {
        let detailed = "CreateIndex      2\nFlags            42\nKey              a/b\n\
                        LockIndex        1\nModifyIndex      3\nSession          -\n\
                        Value            x\n";
        let table: [(&[&str], &str, &str, &str); 8] = [
            (&["kv", "get", "a/b"], PAIR, "GET /v1/kv/a/b", "x\n"),
            (&["kv", "get", "/a/b"], PAIR, "GET /v1/kv/a/b", "x\n"),
            (&["kv", "get", "-base64", "a/b"], PAIR, "GET /v1/kv/a/b", "eA==\n"),
            (&["kv", "get", "-detailed", "a/b"], PAIR, "GET /v1/kv/a/b", detailed),
            (&["kv", "get", "-recurse", "a"], PAIR, "GET /v1/kv/a?recurse", "a/b:x\n"),
            (&["kv", "get", "-recurse"], EMPTY, "GET /v1/kv/?recurse", "a:\n"),
            (
                &["kv", "get", "-keys", "a"],
                r#"["a/","b"]"#,
                "GET /v1/kv/a?keys&separator=%2F",
                "a/\nb\n",
            ),
            (
                &["kv", "get", "-stale", "-datacenter=d", "a"],
                EMPTY,
                "GET /v1/kv/a?dc=d&stale",
                "\n",
            ),
        ];
        for (line, body, request, shown) in table {
            let (code, out, err, got) = COMMANDS.run_with(line, &[(200, body)]);
            assert_eq!((code, out.as_str(), err.as_str()), (0, shown, ""), "{line:?}");
            assert_eq!(got, [request], "{line:?}");
        }
        let (code, out, err, _) = COMMANDS.run_with(&["kv", "get", "x"], &[(404, "")]);
        assert_eq!((code, out.as_str(), err.as_str()), (1, "", "Error! No key exists at: x\n"));
        let (code, _, err, _) = COMMANDS.run_with(&["kv", "get", "x"], &[(500, "boom")]);
        let expected = "Error querying Consul agent: Unexpected response code: 500 (boom)\n";
        assert_eq!((code, err.as_str()), (1, expected));
    }

    #[test]
    fn put_and_delete_print_the_outcome() {
        let table: [(&[&str], &str, &str, u8, &str); 8] = [
            (
                &["kv", "put", "k", "v"],
                "true",
                "PUT /v1/kv/k?flags=0 v",
                0,
                "Success! Data written to: k\n",
            ),
            (
                &["kv", "put", "-base64", "k", "dg=="],
                "true",
                "PUT /v1/kv/k?flags=0 v",
                0,
                "Success! Data written to: k\n",
            ),
            (
                &["kv", "put", "-cas", "-modify-index=0", "k"],
                "false",
                "PUT /v1/kv/k?flags=0&cas=0",
                1,
                "Error! Did not write to k: CAS failed\n",
            ),
            (
                &["kv", "put", "-acquire", "-session=s", "k"],
                "true",
                "PUT /v1/kv/k?flags=0&acquire=s",
                0,
                "Success! Lock acquired on: k\n",
            ),
            (
                &["kv", "put", "-release", "-session=s", "k"],
                "false",
                "PUT /v1/kv/k?flags=0&release=s",
                1,
                "Error! Did not release lock\n",
            ),
            (&["kv", "delete", "k"], "true", "DELETE /v1/kv/k", 0, "Success! Deleted key: k\n"),
            (
                &["kv", "delete", "-recurse", "k"],
                "true",
                "DELETE /v1/kv/k?recurse",
                0,
                "Success! Deleted keys with prefix: k\n",
            ),
            (
                &["kv", "delete", "-cas", "-modify-index=3", "k"],
                "false",
                "DELETE /v1/kv/k?cas=3",
                1,
                "Error! Did not delete key k: CAS failed\n",
            ),
        ];
        for (line, body, request, exit, expected) in table {
            let (code, out, err, got) = COMMANDS.run_with(line, &[(200, body)]);
            assert_eq!((code, format!("{out}{err}").as_str()), (exit, expected), "{line:?}");
            assert_eq!(got, [request], "{line:?}");
        }
    }

    #[test]
    fn wrong_arguments_send_no_request() {
        let table: [(&[&str], &str); 10] = [
            (&["kv", "get"], "Error! Missing KEY argument\n"),
            (&["kv", "get", "a", "b"], "Too many arguments (expected 1, got 2)\n"),
            (&["kv", "put"], "Error! Missing KEY argument\n"),
            (&["kv", "put", "a", "b", "c"], "Error! Too many arguments (expected 1 or 2, got 3)\n"),
            (&["kv", "put", "-cas", "a"], "Must specify -modify-index with -cas!\n"),
            (
                &["kv", "put", "-acquire", "a"],
                "Error! Missing -session (required with -acquire and -release)\n",
            ),
            (
                &["kv", "put", "/a"],
                "Error! Failed writing data: Invalid key. Key must not begin with a '/': /a\n",
            ),
            (
                &["kv", "put", "-base64", "a", "!!"],
                "Error! Cannot base 64 decode data: illegal base64 data at input byte 0\n",
            ),
            (
                &["kv", "put", "a", "@/no/file"],
                "Error! Failed to read file: open /no/file: no such file or directory\n",
            ),
            (
                &["kv", "delete", "-modify-index=3", "a"],
                "Cannot specify -modify-index without -cas!\n",
            ),
        ];
        for (line, expected) in table {
            let (code, out, err, requests) = COMMANDS.run_with(line, &[]);
            assert_eq!((code, out.as_str(), err.as_str()), (1, "", expected), "{line:?}");
            assert!(requests.is_empty());
        }
    }
}
