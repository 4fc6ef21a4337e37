//! `services`: registers and deregisters services with the local agent, from files or flags.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use cli_base::answer::Answer;
use cli_base::console::{Console, DONE};
use cli_base::known_error::KnownError;
use cli_base::path::ApiPath;
use cli_base::target::Servers;
use config::{Definition, api_name, read_integer, read_services};
use reqwest::Method;
use serde_json::{Map, Value, json};

/// Sections whose field names the user chooses. These names are sent unchanged.
const USER_NAMED: &[&str] =
    &["meta", "header", "tagged_addresses", "taggedaddresses", "proxy", "connect"];

/// Registers and deregisters services.
#[derive(Debug, clap::Subcommand)]
pub(super) enum Services {
    Register(Box<Register>),
    Deregister(Box<Deregister>),
}

/// Registers services with the local agent.
///
/// They come from flags, or from files in JSON or HCL.
#[derive(Debug, clap::Args)]
pub(super) struct Register {
    #[command(flatten)]
    target: Servers,
    /// Address of the service; by default that of the node.
    #[arg(long, value_name = "address")]
    address: Option<String>,
    /// Id of the service; by default its name.
    #[arg(long, value_name = "id")]
    id: Option<String>,
    /// Kind of the service.
    #[arg(long, value_name = "kind")]
    kind: Option<String>,
    /// Metadata; may be repeated.
    #[arg(long, value_name = "key=value")]
    meta: Vec<String>,
    /// Name of the service.
    #[arg(long, value_name = "name")]
    name: Option<String>,
    /// Port of the service.
    #[arg(long, value_name = "port")]
    #[arg(value_parser = read_integer::<u16>)]
    port: Option<u16>,
    /// Tag of the service; may be repeated.
    #[arg(long, value_name = "tag")]
    tag: Vec<String>,
    /// Tagged address of the service, with or without a port; may be repeated.
    #[arg(long = "tagged-address", value_name = "key=address[:port]")]
    tagged_address: Vec<String>,
    #[arg(value_name = "FILE")]
    args: Vec<String>,
}

/// Deregisters services from the local agent.
///
/// Name them by id, or by the files with which they were registered.
#[derive(Debug, clap::Args)]
pub(super) struct Deregister {
    #[command(flatten)]
    target: Servers,
    /// Id of the service.
    #[arg(long, value_name = "id")]
    id: Option<String>,
    #[arg(value_name = "FILE")]
    args: Vec<String>,
}

impl Services {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Register(register) => register.run(console).await,
            Self::Deregister(deregister) => deregister.run(console).await,
        }
    }
}

impl Register {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let services = match (&self.name, self.args.as_slice()) {
            (None, []) => {
                return console
                    .fail("Service registration requires at least one argument or flags.");
            }
            (Some(_), [_, ..]) => {
                return console.fail("Service registration requires arguments or -name, not both.");
            }
            (Some(_), []) => vec![Definition { fields: self.request_body()?, file: String::new() }],
            (None, files) => read_all(files, console)?,
        };
        let api = self.target.open_in_own_datacenter().await?;
        for Definition { fields: service, file } in services {
            let name = text_of(&service, "Name");
            let body = serde_json::to_vec(&service)?;
            let put = api.put("agent/service/register", &[], body).await;
            let source = if file.is_empty() { file } else { format!(" of {file}") };
            put.and_then(Answer::expect_done)
                .with_context(|| format!("Error registering service \"{name}\"{source}"))?;
            console.print(format_args!("Registered service: {name}"))?;
        }
        Ok(DONE)
    }

    /// Builds the request body from the flags.
    fn request_body(&self) -> Result<Value> {
        let mut service = Map::new();
        let mut set = |name: &str, value: Value| service.insert(name.to_owned(), value);
        for (name, text) in [
            ("ID", &self.id),
            ("Name", &self.name),
            ("Kind", &self.kind),
            ("Address", &self.address),
        ] {
            if let Some(text) = text {
                set(name, Value::from(text.clone()));
            }
        }
        if let Some(port) = self.port {
            set("Port", Value::from(port));
        }
        if !self.tag.is_empty() {
            set("Tags", json!(self.tag));
        }
        if !self.meta.is_empty() {
            set("Meta", json!(split_pairs("meta", &self.meta)?));
        }
        if !self.tagged_address.is_empty() {
            let pairs = split_pairs("tagged-address", &self.tagged_address)?;
            let addresses =
                pairs.into_iter().map(|(name, text)| (name, parse_tagged_address(&text)));
            set("TaggedAddresses", Value::Object(addresses.collect()));
        }
        Ok(Value::Object(service))
    }
}

impl Deregister {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let id = self.id.filter(|id| !id.is_empty());
        let ids = match (id, self.args.as_slice()) {
            (None, []) => {
                return console
                    .fail("Service deregistration requires at least one argument or -id.");
            }
            (Some(_), [_, ..]) => {
                return console.fail("Service deregistration requires arguments or -id, not both.");
            }
            (Some(id), []) => vec![id],
            (None, files) => {
                read_all(files, console)?.iter().map(|one| id_of(&one.fields)).collect()
            }
        };
        let api = self.target.open_in_own_datacenter().await?;
        for id in ids {
            let path = ApiPath::named("agent/service/deregister/", &id);
            let put = api.send(Method::PUT, path, &[], Vec::new()).await;
            let done = put.and_then(|put| {
                let is_known = put.known_error() != Some(KnownError::NoService);
                if is_known { put.expect_done() } else { Ok(()) }.map(|()| is_known)
            });
            if done.with_context(|| format!("Error deregistering service \"{id}\""))? {
                console.print(format_args!("Deregistered service: {id}"))?;
            } else {
                // Scripts may deregister a service twice.
                let text = "This agent has no service with the id";
                console.print(format_args!("{text} {id:?}: nothing to deregister"))?;
            }
        }
        Ok(DONE)
    }
}

/// Reads the definitions in files and folders, and prints which files were skipped.
fn read_all(files: &[String], console: &mut Console<'_>) -> Result<Vec<Definition>> {
    let paths: Vec<_> = files.iter().map(PathBuf::from).collect();
    let (services, skipped) = read_services(&paths).context("Error")?;
    skipped.iter().try_for_each(|file| console.print_error(file))?;
    Ok(services.into_iter().map(|one| Definition { fields: to_api(&one.fields), ..one }).collect())
}

/// Converts the names in a definition from a file to those of the HTTP API.
fn to_api(definition: &Value) -> Value {
    match definition {
        Value::Object(entries) => {
            let entries = entries.iter().map(|(name, value)| {
                if USER_NAMED.contains(&name.to_lowercase().as_str()) {
                    (api_name(name), value.clone())
                } else {
                    (api_name(name), to_api(value))
                }
            });
            Value::Object(entries.collect())
        }
        Value::Array(items) => Value::Array(items.iter().map(to_api).collect()),
        other => other.clone(),
    }
}

/// The value of a text field, or an empty text.
fn text_of(service: &Value, key: &str) -> String {
    service.get(key).and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// The id of a service, which is its name by default.
fn id_of(service: &Value) -> String {
    match text_of(service, "ID") {
        id if id.is_empty() => text_of(service, "Name"),
        id => id,
    }
}

fn split_pairs(flag: &str, pairs: &[String]) -> Result<BTreeMap<String, String>> {
    let split = pairs.iter().map(|pair| {
        let halves = pair.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
        halves
            .with_context(|| format!("invalid value {pair:?} for flag -{flag}: expected key=value"))
    });
    split.collect()
}

/// Parses `address` or `address:port`.
fn parse_tagged_address(text: &str) -> Value {
    let halves =
        text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
    match halves {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
            json!({"Address": host.trim_matches(['[', ']']), "Port": port})
        }
        _ => json!({"Address": text, "Port": 0}),
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn flags_and_files_become_registrations() {
        let line = [
            "services",
            "register",
            "-name=w",
            "-port=9",
            "-tag=a",
            "-tag=b",
            "-meta=k=v=w",
            "-tagged-address=lan=1.2.3.4:5",
        ];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, "")]);
        assert_eq!((code, out.as_str()), (0, "Registered service: w\n"));
        let body = [
            r#"{"Name":"w","Port":9,"Tags":["a","b"],"Meta":{"k":"v=w"},"#,
            r#""TaggedAddresses":{"lan":{"Address":"1.2.3.4","Port":5}}}"#,
        ]
        .concat();
        assert_eq!(requests, [format!("PUT /v1/agent/service/register {body}")]);

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("s.hcl");
        std::fs::write(
            &file,
            "service { id = \"w1\" name = \"w\" meta { a_b = \"c\" }\n\
            check { tls_skip_verify = true deregister_critical_service_after = \"90m\" } }",
        )
        .unwrap();
        let name = file.to_str().unwrap();
        let (code, out, _, requests) =
            COMMANDS.run_with(&["services", "register", name], &[(200, "")]);
        assert_eq!((code, out.as_str()), (0, "Registered service: w\n"));
        let body = [
            r#"{"ID":"w1","Name":"w","Meta":{"a_b":"c"},"#,
            r#""Checks":[{"TLSSkipVerify":true,"DeregisterCriticalServiceAfter":"90m"}]}"#,
        ]
        .concat();
        assert_eq!(requests, [format!("PUT /v1/agent/service/register {body}")]);
        let (code, _, err, _) = COMMANDS.run_with(&["services", "register", name], &[(400, "no")]);
        let why = "Unexpected response code: 400 (no)";
        assert_eq!((code, err), (1, format!("Error registering service \"w\" of {name}: {why}\n")));
        let (code, out, _, requests) =
            COMMANDS.run_with(&["services", "deregister", name], &[(200, "")]);
        assert_eq!((code, out.as_str()), (0, "Deregistered service: w1\n"));
        assert_eq!(requests, ["PUT /v1/agent/service/deregister/w1"]);
        let (code, out, _, _) = COMMANDS
            .run_with(&["services", "deregister", "-id=w1"], &[(404, "Unknown service \"w1\"")]);
        let nothing = "This agent has no service with the id \"w1\": nothing to deregister\n";
        assert_eq!((code, out.as_str()), (0, nothing));

        std::fs::write(dir.path().join("t.txt"), "x").unwrap();
        let folder = dir.path().to_str().unwrap();
        let (code, out, err, _) =
            COMMANDS.run_with(&["services", "register", folder], &[(200, "")]);
        let why = "extension must be .hcl or .json, or config format must be set";
        assert_eq!((code, out.as_str()), (0, "Registered service: w\n"));
        assert_eq!(err, format!("skipping file {folder}/t.txt, {why}\n"));
        let (code, _, err, _) = COMMANDS.run_with(&["services", "register"], &[]);
        let expected = "Service registration requires at least one argument or flags.\n";
        assert_eq!((code, err.as_str()), (1, expected));
    }
}
