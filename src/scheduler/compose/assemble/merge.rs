//! Merges a later value into an earlier one, for several files, `extends` and `include`.
//!
//! Mappings merge by key, lists are appended, and a null leaves the earlier value. [`rule`] has the
//! exceptions, and [`identity`] says which entries of a list replace each other.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use crate::Error;
use crate::context::Context;
use crate::tree::{Form, Node, Value};

enum Rule {
    Usual,
    /// The later value wins, also a null.
    Replace,
    /// The later value wins if it names another driver.
    Logging,
    /// A single number replaces a pair.
    Ulimit,
    /// A flag and a mapping replace each other.
    FlagOrMapping,
    /// The later list wins, and each of its subnets keeps the keys of an equal earlier one.
    Subnets,
}

/// Returns whether a mapping may also be written as a list of `NAME=value`.
fn has_pairs(path: &[&str]) -> bool {
    matches!(
        path,
        ["services", _, "environment" | "labels" | "annotations" | "sysctls"]
            | ["services", _, "build", "args" | "labels" | "additional_contexts"]
            | ["services", _, "deploy", "labels"]
            | ["networks" | "volumes", _, "labels"]
    )
}

fn rule(path: &[&str]) -> Rule {
    match path {
        ["services", _, "command" | "entrypoint"] | ["services", _, "healthcheck", "test"] => {
            Rule::Replace
        }
        [parent @ .., _] if has_pairs(parent) => Rule::Replace,
        ["services", _, "ulimits", _] => Rule::Ulimit,
        ["services", _, "logging"] => Rule::Logging,
        ["networks", _, "ipam", "config"] => Rule::Subnets,
        ["x-standby"] => Rule::FlagOrMapping,
        _ => Rule::Usual,
    }
}

/// Merges `later` into `earlier`, which stands at `path`.
pub(super) fn merge(
    earlier: &mut Node,
    later: Node,
    path: &[&str],
    context: &mut Context<'_>,
) -> Result<(), Error> {
    let replaces = match rule(path) {
        Rule::Replace => true,
        Rule::Logging => {
            earlier.get("driver").zip(later.get("driver")).is_some_and(|(old, new)| old != new)
        }
        Rule::Ulimit => later.scalar().is_some(),
        Rule::FlagOrMapping => {
            !later.is_null() && (earlier.entries().is_none() || later.entries().is_none())
        }
        Rule::Subnets => return merge_subnets(earlier, later, context),
        Rule::Usual => false,
    };
    if replaces {
        *earlier = later;
        return Ok(());
    }
    let kinds = (earlier.kind(), later.kind());
    match (&mut earlier.value, later.value) {
        (_, Value::Null) => {}
        (Value::Map(old), Value::Map(new)) => {
            // Docker Compose merges variables as lists.
            if has_pairs(path) {
                earlier.form = Form::Listed;
            }
            for (key, node) in new {
                match old.get_mut(&key) {
                    Some(known) => merge(known, node, &[path, &[&key]].concat(), context)?,
                    None => drop(old.insert(key, node)),
                }
            }
        }
        (Value::List(old), Value::List(new)) => {
            // The whole list is read again, so many documents must not append to a long one.
            let mut known: BTreeSet<_> = old.iter().map(fingerprint).collect();
            context.spend(
                0,
                known.iter().map(String::len).sum::<usize>() + old.len(),
                &later.place,
            )?;
            let has_identity = matches!(path, ["services", _, "volumes" | "secrets" | "configs"]);
            old.extend(new.into_iter().filter(|n| has_identity || known.insert(fingerprint(n))));
            if let ["services", _, key @ ..] = path {
                keep_unique(old, key);
            }
        }
        (Value::Map(_) | Value::List(_), _) => {
            return Err(later.place.error(format!(
                "{} is {} here, but {} at {}; use one form, or replace it with !override",
                path.join("."),
                kinds.1,
                kinds.0,
                earlier.place
            )));
        }
        (_, value) => *earlier = Node { value, ..later },
    }
    Ok(())
}

fn fingerprint(node: &Node) -> String {
    node.to_json().to_string()
}

fn merge_subnets(
    earlier: &mut Node,
    mut later: Node,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    if let (Value::List(old), Value::List(new)) = (&mut earlier.value, &mut later.value) {
        let subnet = |pool: &Node| pool.text_of("subnet").map(str::to_owned);
        let mut known: BTreeMap<_, _> = old.drain(..).map(|pool| (subnet(&pool), pool)).collect();
        for pool in new {
            if let Some(base) = known.remove(&subnet(pool)) {
                let changes = std::mem::replace(pool, base);
                merge(pool, changes, &[], context)?;
            }
        }
    }
    if !later.is_null() {
        *earlier = later;
    }
    Ok(())
}

/// The lists of a service in which an entry replaces an earlier one with the same identity.
const UNIQUE: &[&str] = &[
    "build.tags",
    "cap_add",
    "cap_drop",
    "configs",
    "devices",
    "dns",
    "dns_opt",
    "dns_search",
    "env_file",
    "expose",
    "links",
    "networks.*.aliases",
    "networks.*.link_local_ips",
    "ports",
    "profiles",
    "secrets",
    "tmpfs",
    "volumes",
];

/// Drops the entries that a later one of the same list replaces.
pub(super) fn drop_duplicates(root: &mut Node) -> Result<(), Error> {
    root.visit("services.*", &mut |service| {
        UNIQUE.iter().try_for_each(|pattern| {
            service.visit(pattern, &mut |node| {
                if let Value::List(items) = &mut node.value {
                    keep_unique(items, &pattern.split('.').collect::<Vec<_>>());
                }
                Ok(())
            })
        })
    })
}

fn keep_unique(items: &mut Vec<Node>, key: &[&str]) {
    let matches = |pattern: &&str| {
        pattern.split('.').count() == key.len()
            && pattern.split('.').zip(key).all(|(part, key)| part == "*" || part == *key)
    };
    let Some(pattern) = UNIQUE.iter().copied().find(matches) else { return };
    let mut positions = BTreeMap::new();
    for item in std::mem::take(items) {
        let Some(identity) = identity(pattern, &item) else {
            items.push(item);
            continue;
        };
        match positions.entry(identity) {
            Entry::Occupied(position) => items[*position.get()] = item,
            Entry::Vacant(position) => {
                position.insert(items.len());
                items.push(item);
            }
        }
    }
}

/// Returns what identifies an entry of a list, or `None` if the entry is malformed.
fn identity(list: &str, item: &Node) -> Option<String> {
    let field = |key: &str| item.get(key).and_then(Node::scalar);
    match list {
        "volumes" | "devices" => field("target"),
        "secrets" => field("target").or_else(|| Some(format!("/run/secrets/{}", field("source")?))),
        "configs" => field("target").or_else(|| Some(format!("/{}", field("source")?))),
        "env_file" => field("path"),
        "ports" => Some(format!(
            "{} {} {} {}",
            field("host_ip").as_deref().unwrap_or("0.0.0.0"),
            field("published").unwrap_or_default(),
            field("target")?,
            field("protocol").as_deref().unwrap_or("tcp"),
        )),
        _ => item.scalar()?.split('=').next().map(str::to_owned),
    }
}
