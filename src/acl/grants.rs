//! The identities and templates of a token or a role: their rules, and which of them are valid.

use super::records::{Grants, Templated};
use super::rules::Level::{Read, Write};
use super::rules::Reach::{Exact, Prefix};
use super::rules::{Resource, Rules};

const SERVICE: &str = "builtin/service";
const NODE: &str = "builtin/node";
pub(super) const DNS: &str = "builtin/dns";
const NOMAD_SERVER: &str = "builtin/nomad-server";
const NOMAD_CLIENT: &str = "builtin/nomad-client";

/// Maximum length of the name of an identity or a role, in bytes. Source: Consul.
pub(super) const NAME_BYTES_MAX: usize = 256;

impl Grants {
    /// The rules of the identities and templates that count in a datacenter; `None` if there are none.
    pub(super) fn built_in(&self, datacenter: &String) -> Option<Rules> {
        let counts = |all: &[String]| all.is_empty() || all.contains(datacenter);
        let services = self.services.iter().filter(|it| counts(&it.datacenters));
        let nodes = self.nodes.iter().filter(|it| it.datacenter == *datacenter);
        let templated = self.templated.iter().filter(|it| counts(&it.datacenters));
        let all = services.map(|it| (SERVICE, &it.name)).chain(nodes.map(|it| (NODE, &it.name)));
        let mut rules = None;
        for (template, name) in all.chain(templated.map(|it| (it.template.as_str(), &it.name))) {
            add(rules.get_or_insert_default(), template, name);
        }
        rules
    }

    /// Checks the identities and templates, and merges those that are the same. `owner` is `token` or `role`.
    pub(super) fn validate(&mut self, owner: &str) -> Result<(), String> {
        let missing =
            |kind, field| format!("{kind} identity is missing the {field} field on this {owner}");
        let invalid = |kind, name| {
            format!(
                "{kind} identity {name:?} has an invalid name. Only lowercase alphanumeric \
                 characters, '-' and '_' are allowed"
            )
        };
        for service in &self.services {
            if service.name.is_empty() {
                return Err(missing("Service", "service name"));
            } else if !is_identity(&service.name) {
                return Err(invalid("Service", &service.name));
            }
        }
        for node in &self.nodes {
            if node.name.is_empty() {
                return Err(missing("Node", "node name"));
            } else if node.datacenter.is_empty() {
                return Err(missing("Node", "datacenter"));
            } else if !is_identity(&node.name.replace('.', "-")) {
                return Err(invalid("Node", &node.name));
            }
        }
        self.templated.iter().try_for_each(Templated::validate)?;
        self.services.sort_by(|one, other| one.name.cmp(&other.name));
        self.services.dedup_by(|next, kept| {
            let is_same = next.name == kept.name;
            if is_same && (next.datacenters.is_empty() || kept.datacenters.is_empty()) {
                kept.datacenters.clear();
            } else if is_same {
                kept.datacenters.append(&mut next.datacenters);
            }
            is_same
        });
        for service in &mut self.services {
            service.datacenters.sort();
            service.datacenters.dedup();
        }
        self.nodes.sort_by(|a, b| (&a.name, &a.datacenter).cmp(&(&b.name, &b.datacenter)));
        self.nodes.dedup();
        self.templated.dedup();
        Ok(())
    }
}

impl Templated {
    fn validate(&self) -> Result<(), String> {
        let Self { template, name, .. } = self;
        match template.as_str() {
            SERVICE | NODE if is_identity(&name.replace('.', "-")) => Ok(()),
            SERVICE | NODE => {
                Err(format!("templated policy {template} needs a valid variable name"))
            }
            DNS | NOMAD_SERVER | NOMAD_CLIENT if name.is_empty() => Ok(()),
            DNS | NOMAD_SERVER | NOMAD_CLIENT => {
                Err(format!("templated policy {template} has no variables"))
            }
            _ => Err(format!(
                "no such ACL templated policy with Name {template:?}. There are {SERVICE}, {NODE}, \
                 {DNS}, {NOMAD_SERVER} and {NOMAD_CLIENT}"
            )),
        }
    }
}

fn add(rules: &mut Rules, template: &str, name: &str) {
    let for_all: &[_] = match template {
        SERVICE => {
            rules.add(Resource::Service, Exact, name, Write);
            rules.add(Resource::Service, Exact, &format!("{name}-sidecar-proxy"), Write);
            &[(Resource::Service, Read), (Resource::Node, Read)]
        }
        NODE => {
            rules.add(Resource::Node, Exact, name, Write);
            &[(Resource::Service, Read)]
        }
        DNS => &[(Resource::Node, Read), (Resource::Service, Read), (Resource::Query, Read)],
        NOMAD_SERVER => &[
            (Resource::Acl, Write),
            (Resource::Agent, Read),
            (Resource::Node, Read),
            (Resource::Service, Write),
        ],
        NOMAD_CLIENT => &[
            (Resource::Agent, Read),
            (Resource::Key, Read),
            (Resource::Node, Read),
            (Resource::Service, Write),
        ],
        _ => &[],
    };
    for (resource, level) in for_all {
        rules.add(*resource, Prefix, "", *level);
    }
}

/// Whether a text is a name of letters, digits, `-` and `_`, of at most `most` bytes.
pub(super) fn is_name(name: &str, most: usize) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    (1..=most).contains(&name.len()) && name.bytes().all(is_valid)
}

fn is_identity(name: &str) -> bool {
    is_name(name, NAME_BYTES_MAX)
        && !name.bytes().any(|byte| byte.is_ascii_uppercase())
        && name.trim_matches(['-', '_']) == name
}
