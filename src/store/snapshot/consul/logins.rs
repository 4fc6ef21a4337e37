//! Converts auth methods and binding rules from Consul's snapshots.

use std::collections::BTreeSet;

use acl::{AuthMethod, BindType, BindingRule};
use base::model::{Index, KvEntry};

use super::kind::{Kind, LeftOut};
use super::msgpack::{Packed, PackedExt as _};
use super::tokens::{id, text};

const OTHER_METHOD: Kind = Kind::LeftOut("ACL auth method", "ACL auth methods");
const OTHER_RULE: Kind = Kind::LeftOut("ACL binding rule", "ACL binding rules");

/// Holds each rule back until its method is imported, because a snapshot has the rules first.
#[derive(Default)]
pub(super) struct Logins {
    methods: BTreeSet<String>,
    /// The name of the method, and the entry of the rule.
    waiting: Vec<(String, KvEntry)>,
}

impl Logins {
    /// Returns the entries of a method and of its rules; none if this program can't use the method.
    pub(super) fn method(&mut self, record: &Packed<'_>, left_out: &mut LeftOut) -> Vec<KvEntry> {
        let method = AuthMethod {
            name: text(record, "Name"),
            kind: text(record, "Type"),
            display_name: text(record, "DisplayName"),
            description: text(record, "Description"),
            token_ttl: record.field("MaxTokenTTL").unsigned().div_ceil(1_000_000),
            locality: text(record, "TokenLocality"),
            config: record.field("Config").to_json(),
            is_confined: false,
        };
        if !method.is_supported() {
            left_out.add(OTHER_METHOD);
            return Vec::new();
        }
        let name = method.name.to_ascii_lowercase();
        self.methods.insert(name.clone());
        let [create, modify] = indexes(record);
        let rules = self.waiting.extract_if(.., |(of, _)| *of == name).map(|(_, entry)| entry);
        rules.chain([method.entry(create, modify)]).collect()
    }

    /// Returns the entry of a rule if its method is imported already.
    pub(super) fn rule(&mut self, record: &Packed<'_>, left_out: &mut LeftOut) -> Option<KvEntry> {
        let (Ok(id), Some(bind_type)) =
            (id(record, "ID"), BindType::parse(&text(record, "BindType")))
        else {
            left_out.add(OTHER_RULE);
            return None;
        };
        let variables = record.field("BindVars");
        let rule = BindingRule {
            id,
            description: text(record, "Description"),
            method: text(record, "AuthMethod"),
            selector: text(record, "Selector"),
            bind_type,
            bind_name: text(record, "BindName"),
            variable: [text(variables, "Name"), text(variables, "name")].concat(),
            is_confined: false,
        };
        let [create, modify] = indexes(record);
        let entry = rule.entry(create, modify);
        let method = rule.method.to_ascii_lowercase();
        if self.methods.contains(&method) {
            return Some(entry);
        }
        self.waiting.push((method, entry));
        None
    }

    /// Reports the rules whose method is not imported.
    pub(super) fn finish(self, left_out: &mut LeftOut) {
        for _ in self.waiting {
            left_out.add(OTHER_RULE);
        }
    }
}

fn indexes(record: &Packed<'_>) -> [Index; 2] {
    ["CreateIndex", "ModifyIndex"].map(|name| Index(record.field(name).unsigned()))
}
