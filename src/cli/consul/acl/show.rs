//! Prints tokens, policies and roles in the two formats of Consul's command line.

use std::fmt::Display;

use anyhow::{Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde_json::ser::{PrettyFormatter, Serializer};

use super::records::{ExpandedToken, Grants, Link, Policy, Role, Token, Version};

/// The indentation of the items of a list.
pub(super) const INDENT: &str = "   ";
/// The column in which the values of a token begin, and that for policies and roles.
pub(super) const TOKEN_WIDTH: usize = 18;
pub(super) const NAMED_WIDTH: usize = 14;

/// The flag that selects the format.
#[derive(Debug, clap::Args)]
pub(crate) struct Format {
    /// Format of the output.
    #[arg(long, value_name = "pretty|json", default_value = "pretty")]
    format: String,
}

/// The flags that select the format and the details.
#[derive(Debug, clap::Args)]
pub(crate) struct Output {
    #[command(flatten)]
    format: Format,
    /// Also show the hash and the indexes.
    #[arg(long)]
    meta: bool,
}

/// A valid format. A command gets it first, so that a wrong flag doesn't lose a new secret.
#[derive(Clone, Copy, Debug)]
pub(super) enum Style {
    Pretty { meta: bool },
    Json,
}

/// A record that can be printed for people.
pub(super) trait Shown: Serialize {
    /// The record by itself.
    fn whole(&self, meta: bool) -> String;
    /// The record in a list.
    fn entry(&self, meta: bool) -> String;
    /// What stands between two entries.
    const SEPARATOR: &str = "";
}

impl Format {
    pub(super) fn style(&self, meta: bool) -> Result<Style> {
        match self.format.as_str() {
            "pretty" | "table" => Ok(Style::Pretty { meta }),
            "json" => Ok(Style::Json),
            other => bail!("Unknown format: {other}"),
        }
    }
}

impl Output {
    pub(super) fn style(&self) -> Result<Style> {
        self.format.style(self.meta)
    }
}

impl Style {
    pub(super) fn one(self, record: &impl Shown) -> Result<String> {
        match self {
            Self::Pretty { meta } => Ok(record.whole(meta)),
            Self::Json => json(record),
        }
    }

    pub(super) fn list<T: Shown>(self, records: &[T]) -> Result<String> {
        let Self::Pretty { meta } = self else { return json(&records) };
        Ok(records.iter().map(|it| it.entry(meta)).collect::<Vec<_>>().join(T::SEPARATOR))
    }
}

pub(super) fn json(value: &impl Serialize) -> Result<String> {
    let mut text = Vec::new();
    let indent = PrettyFormatter::with_indent(b"    ");
    value.serialize(&mut Serializer::with_formatter(&mut text, indent))?;
    Ok(String::from_utf8(text)?)
}

/// Lines with labels and aligned values.
pub(super) struct Block {
    lines: Vec<String>,
    width: usize,
}

impl Block {
    pub(super) fn new(width: usize) -> Self {
        Self { lines: Vec::new(), width }
    }

    pub(super) fn field(&mut self, label: &str, value: impl Display) {
        self.lines.push(format!("{:1$}{value}", format!("{label}:"), self.width));
    }

    /// Adds a field if it has a value.
    pub(super) fn optional(&mut self, label: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.field(label, value);
        }
    }

    /// Adds a list under its title, unless it is empty.
    fn list<T>(&mut self, title: &str, items: &[T], line: impl Fn(&T) -> String) {
        self.lines.extend(items.first().map(|_| format!("{title}:")));
        self.lines.extend(items.iter().map(|item| format!("{INDENT}{}", line(item))));
    }

    fn version(&mut self, version: &Version) {
        let hash = STANDARD.decode(version.hash.as_deref().unwrap_or_default()).unwrap_or_default();
        self.field("Hash", hex::encode(hash));
        self.indexes(version);
    }

    pub(super) fn indexes(&mut self, version: &Version) {
        self.field("Create Index", version.create_index);
        self.field("Modify Index", version.modify_index);
    }

    fn grants(&mut self, grants: &Grants) {
        let link = |link: &Link| format!("{} - {}", link.id, link.name);
        let valid_in = |list: &[String]| match list {
            [] => "(Datacenters: all)".to_owned(),
            list => format!("(Datacenters: {})", list.join(", ")),
        };
        self.list("Policies", &grants.policies, link);
        self.list("Roles", &grants.roles, link);
        self.list("Service Identities", &grants.service_identities, |it| {
            format!("{} {}", it.service_name, valid_in(&it.datacenters))
        });
        self.list("Node Identities", &grants.node_identities, |it| {
            format!("{} (Datacenter: {})", it.node_name, it.datacenter)
        });
        self.list("Templated Policies", &grants.templated_policies, |it| {
            let name = it.template_variables.as_ref().map(|it| format!(" (Name: {})", it.name));
            format!(
                "{}{} {}",
                it.template_name,
                name.unwrap_or_default(),
                valid_in(&it.datacenters)
            )
        });
    }

    /// All lines, each after `indent` and with its line break.
    pub(super) fn text(&self, indent: &str) -> String {
        self.lines.iter().flat_map(|line| [indent, line, "\n"]).collect()
    }
}

impl Shown for Token {
    const SEPARATOR: &str = "\n";

    fn whole(&self, meta: bool) -> String {
        let mut block = Block::new(TOKEN_WIDTH);
        block.field("AccessorID", &self.accessor);
        block.optional("SecretID", self.secret.as_ref());
        block.field("Description", &self.description);
        block.field("Local", self.local);
        block.optional("Auth Method", self.auth_method.as_ref());
        block.optional("Create Time", self.create_time.as_deref().map(go_time));
        block.optional("Expiration Time", self.expiration_time.as_deref().map(go_time));
        block.optional("Legacy", self.legacy);
        if meta {
            let Self { create_index, modify_index, .. } = *self;
            block.version(&Version { hash: self.hash.clone(), create_index, modify_index });
        }
        block.grants(&self.grants);
        block.text("")
    }

    fn entry(&self, meta: bool) -> String {
        self.whole(meta)
    }
}

impl Shown for ExpandedToken {
    fn whole(&self, meta: bool) -> String {
        let mut defaults = Block::new(TOKEN_WIDTH);
        defaults.field("Resolved By", &self.agent);
        defaults.field("Default Policy", &self.default_policy);
        defaults.field("Down Policy", &self.down_policy);
        let mut parts = vec![self.token.whole(meta)];
        parts.extend(
            self.roles.iter().flatten().map(|role| format!("=== Role ===\n{}", role.whole(meta))),
        );
        parts.extend(
            self.policies
                .iter()
                .flatten()
                .map(|policy| format!("=== Policy ===\n{}\n", policy.whole(meta))),
        );
        parts.push(defaults.text(""));
        parts.join("\n")
    }

    fn entry(&self, meta: bool) -> String {
        self.whole(meta)
    }
}

impl Policy {
    fn details(&self, mut block: Block, meta: bool) -> Block {
        block.field("Description", &self.description);
        block.field("Datacenters", self.datacenters.as_deref().unwrap_or_default().join(", "));
        if meta {
            block.version(&self.version);
        }
        block
    }
}

impl Shown for Policy {
    fn whole(&self, meta: bool) -> String {
        let head = self.details(begin(&self.id, Some(&self.name)), meta).text("");
        format!("{head}Rules:\n{}", self.rules.as_deref().unwrap_or_default())
    }

    fn entry(&self, meta: bool) -> String {
        format!("{}:\n{}", self.name, self.details(begin(&self.id, None), meta).text(INDENT))
    }
}

impl Role {
    fn details(&self, mut block: Block, meta: bool) -> Block {
        block.field("Description", &self.description);
        if meta {
            block.version(&self.version);
        }
        block.grants(&self.grants);
        block
    }
}

impl Shown for Role {
    fn whole(&self, meta: bool) -> String {
        self.details(begin(&self.id, Some(&self.name)), meta).text("")
    }

    fn entry(&self, meta: bool) -> String {
        format!("{}:\n{}", self.name, self.details(begin(&self.id, None), meta).text(INDENT))
    }
}

/// The first lines of a policy or a role.
fn begin(id: &str, name: Option<&str>) -> Block {
    let mut block = Block::new(NAMED_WIDTH);
    block.field("ID", id);
    block.optional("Name", name);
    block
}

/// Converts a time of RFC 3339 to the form in which Go prints it.
fn go_time(text: &str) -> String {
    let Some((day, rest)) = text.split_once('T') else { return text.to_owned() };
    let (time, zone) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    match zone.replace(':', "").as_str() {
        "Z" | "+0000" => format!("{day} {time} +0000 UTC"),
        offset => format!("{day} {time} {offset} {offset}"),
    }
}
