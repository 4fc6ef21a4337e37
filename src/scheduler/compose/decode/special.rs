//! The decoders that fields of the schema name, because their types allow more or less than usual.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::{Decode, Field};
use crate::syntax::quantity;
use crate::tree::Value;
use crate::{Error, Mapping, SshKey, Variables};

pub(crate) fn nullable<T: Decode>(field: &Field<'_>) -> Result<Option<T>, Error> {
    if field.node.is_null() { Ok(None) } else { T::decode(field).map(Some) }
}

pub(crate) fn nullable_entries<T: Decode>(
    field: &Field<'_>,
) -> Result<BTreeMap<String, Option<T>>, Error> {
    field.map(nullable)
}

pub(crate) fn text_or_null(field: &Field<'_>) -> Result<String, Error> {
    nullable(field).map(Option::unwrap_or_default)
}

pub(crate) fn scalar(field: &Field<'_>) -> Result<String, Error> {
    field.node.scalar().ok_or_else(|| field.mismatch("a string"))
}

pub(crate) fn scalars(field: &Field<'_>) -> Result<Vec<String>, Error> {
    field.list(scalar)
}

pub(crate) fn variables(field: &Field<'_>) -> Result<Variables, Error> {
    field.map(|entry| if entry.node.is_null() { Ok(None) } else { scalar(entry).map(Some) })
}

pub(crate) fn pairs(field: &Field<'_>) -> Result<Mapping, Error> {
    field.map(|entry| if entry.node.is_null() { Ok(String::new()) } else { scalar(entry) })
}

pub(crate) fn multiple_options(field: &Field<'_>) -> Result<BTreeMap<String, Vec<String>>, Error> {
    field.map(|entry| match entry.node.value {
        Value::List(_) => scalars(entry),
        _ => Ok(vec![scalar(entry)?]),
    })
}

pub(crate) fn sorted(field: &Field<'_>) -> Result<Vec<String>, Error> {
    let mut items = Vec::decode(field)?;
    items.sort();
    Ok(items)
}

pub(crate) fn ssh_keys(field: &Field<'_>) -> Result<Vec<SshKey>, Error> {
    Ok(field.map(SshKey::decode)?.into_values().collect())
}

pub(crate) fn device_count(field: &Field<'_>) -> Result<i64, Error> {
    if field.node.text().is_some_and(|text| text.eq_ignore_ascii_case("all")) {
        return Ok(-1);
    }
    i64::decode(field).ok().ok_or_else(|| field.invalid("a number or `all`"))
}

pub(crate) fn address(field: &Field<'_>) -> Result<String, Error> {
    let text = field.node.text().filter(|text| text.parse::<IpAddr>().is_ok());
    text.map(str::to_owned).ok_or_else(|| field.invalid("an IP address"))
}

pub(crate) fn container_name(field: &Field<'_>) -> Result<String, Error> {
    let name = String::decode(field)?;
    let fits = |pair: &[u8]| {
        pair[0].is_ascii_alphanumeric()
            && (pair[1].is_ascii_alphanumeric() || b"_.-".contains(&pair[1]))
    };
    if name.as_bytes().windows(2).any(fits) {
        return Ok(name);
    }
    Err(field.invalid("two or more letters, digits, \"_\", \".\" or \"-\""))
}

pub(crate) fn oom_score(field: &Field<'_>) -> Result<i64, Error> {
    let score = i64::decode(field).ok().filter(|score| (-1000..=1000).contains(score));
    score.ok_or_else(|| field.invalid("a whole number from -1000 to 1000"))
}

pub(crate) fn pull_policy(field: &Field<'_>) -> Result<String, Error> {
    let policy = String::decode(field)?;
    match policy.as_str() {
        "if_not_present" => Ok("missing".to_owned()),
        "always" | "never" | "build" | "missing" | "refresh" | "daily" | "weekly" => Ok(policy),
        other if other.strip_prefix("every_").and_then(quantity::duration).is_some() => Ok(policy),
        _ => Err(field.invalid("always, never, missing, build, daily, weekly, or like every_12h")),
    }
}

macro_rules! words {
    ($($name:ident: $words:expr,)+) => {$(
        pub(crate) fn $name(field: &Field<'_>) -> Result<String, Error> {
            field.one_of(&$words)?;
            String::decode(field)
        }
    )+};
}

words! {
    cgroup: ["host", "private"],
    env_file_format: ["raw"],
    recursive: ["enabled", "disabled", "writable", "readonly"],
    selinux: ["z", "Z"],
    update_order: ["stop-first", "start-first"],
    watch_action: ["rebuild", "sync", "restart", "sync+restart", "sync+exec"],
}
