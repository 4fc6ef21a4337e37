//! Rewrites the short forms of keys into their long forms.

use crate::Error;
use crate::context::Context;
use crate::syntax::{mount, port, words};
use crate::tree::{Entries, Form, Node, Value};

type Rewrite = fn(&mut Node, &mut Context<'_>) -> Result<(), Error>;

/// The keys of a service that have a short form. A key stands before those below it.
const IN_SERVICE: &[(&str, Rewrite)] = &[
    ("annotations", pairs),
    ("build", |node, _| wrap(node, "context")),
    ("build.additional_contexts", pairs),
    ("build.args", variables),
    ("build.extra_hosts", hosts),
    ("build.labels", pairs),
    ("build.no_cache_filter", list),
    ("build.secrets.*", |node, _| wrap(node, "source")),
    ("build.ssh", pairs),
    ("command", command),
    ("configs.*", |node, _| wrap(node, "source")),
    ("depends_on", dependencies),
    ("deploy.labels", pairs),
    ("deploy.resources.reservations.devices.*.options", pairs),
    ("develop.watch.*.exec.command", command),
    ("develop.watch.*.exec.environment", variables),
    ("develop.watch.*.ignore", list),
    ("develop.watch.*.include", list),
    ("devices.*", device),
    ("dns", name_servers),
    ("dns_search", list),
    ("entrypoint", command),
    ("env_file", list),
    ("env_file.*", |node, _| wrap(node, "path")),
    ("environment", variables),
    ("extends", |node, _| wrap(node, "service")),
    ("extra_hosts", hosts),
    ("gpus", gpus),
    ("gpus.*.options", pairs),
    ("healthcheck.test", health_test),
    ("label_file", list),
    ("labels", pairs),
    ("models", names),
    ("networks", names),
    ("ports", ports),
    ("post_start.*.command", command),
    ("post_start.*.environment", variables),
    ("pre_start.*.command", command),
    ("pre_start.*.environment", variables),
    ("pre_stop.*.command", command),
    ("pre_stop.*.environment", variables),
    ("secrets.*", |node, _| wrap(node, "source")),
    ("sysctls", pairs),
    ("tmpfs", list),
    ("volumes.*", volume),
    ("volumes.*.volume.labels", pairs),
];

pub(super) fn expand(root: &mut Node, context: &mut Context<'_>) -> Result<(), Error> {
    root.visit("services.*", &mut |service| {
        IN_SERVICE.iter().try_for_each(|(pattern, rewrite)| {
            service.visit(pattern, &mut |node| rewrite(node, context))
        })
    })?;
    for pattern in ["networks.*", "volumes.*", "secrets.*", "configs.*"] {
        root.visit(pattern, &mut |resource| {
            resource.visit("labels", &mut |labels| pairs(labels, context))?;
            external(resource, context)
        })?;
    }
    root.visit("include.*", &mut |entry| {
        wrap(entry, "path")?;
        entry.visit("path", &mut |node| list(node, context))?;
        entry.visit("env_file", &mut |node| list(node, context))
    })
}

/// Makes a string the value of one key in a mapping.
#[expect(clippy::unnecessary_wraps, reason = "the table has one type of function")]
fn wrap(node: &mut Node, key: &str) -> Result<(), Error> {
    if let Some(text) = node.text() {
        *node = node.mapping([(key, text.into())]);
    }
    Ok(())
}

#[expect(clippy::unnecessary_wraps, reason = "the table has one type of function")]
fn list(node: &mut Node, _: &mut Context<'_>) -> Result<(), Error> {
    if node.text().is_some() {
        node.value = Value::List(vec![node.clone()]);
    }
    Ok(())
}

fn name_servers(node: &mut Node, context: &mut Context<'_>) -> Result<(), Error> {
    list(node, context)?;
    if let Value::List(items) = &mut node.value {
        items.retain(|item| !item.is_null() && item.text() != Some(""));
    }
    Ok(())
}

fn item_text(item: &Node) -> Result<&str, Error> {
    item.text().ok_or_else(|| {
        let cure = match item.value {
            Value::Map(_) => "remove the dash or the space after the colon, or put it in quotes",
            Value::Null => "remove it",
            _ => "put it in quotes",
        };
        item.error(format!("the list's entry is {}, but must be a string; {cure}", item.kind()))
    })
}

/// Turns a list of strings into a mapping.
fn index(node: &mut Node, entry: impl Fn(&str, &Node) -> (String, Node)) -> Result<(), Error> {
    if let Value::List(items) = &node.value {
        let entries = items.iter().map(|item| Ok(entry(item_text(item)?, item)));
        node.value = Value::Map(entries.collect::<Result<Entries, Error>>()?);
    }
    Ok(())
}

fn pairs(node: &mut Node, _: &mut Context<'_>) -> Result<(), Error> {
    if matches!(node.value, Value::List(_)) {
        node.form = Form::Listed;
    }
    index(node, |text, item| match text.split_once('=') {
        Some((name, value)) => (name.to_owned(), item.with(value)),
        None => (text.to_owned(), item.with(Value::Null)),
    })
}

fn variables(node: &mut Node, context: &mut Context<'_>) -> Result<(), Error> {
    pairs(node, context)?;
    let mut listed = node.entries().filter(|_| node.form == Form::Listed).into_iter().flatten();
    match listed.find(|(name, _)| name.ends_with(char::is_whitespace)) {
        Some((name, item)) => {
            Err(item.error(format!("the variable's name {name:?} ends in a space; remove that")))
        }
        None => Ok(()),
    }
}

fn names(node: &mut Node, _: &mut Context<'_>) -> Result<(), Error> {
    index(node, |name, item| (name.to_owned(), item.with(Value::Null)))
}

fn dependencies(node: &mut Node, _: &mut Context<'_>) -> Result<(), Error> {
    index(node, |name, item| {
        let entries = [("condition", "service_started".into()), ("required", Value::Bool(true))];
        (name.to_owned(), item.mapping(entries))
    })
}

fn command(node: &mut Node, context: &mut Context<'_>) -> Result<(), Error> {
    let Some(text) = node.text().filter(|_| !context.has_kept_variable(node)) else {
        return Ok(());
    };
    let split = words::split(text).ok_or_else(|| {
        node.error(
            "the command has an open quote, an unquoted parenthesis or a final backslash; \
             correct that, or write the command as a list",
        )
    })?;
    if let Some(operator) = split.ended_by {
        let message = format!(
            "the command ends at the unquoted {operator:?}, because no shell runs it; write \
             sh -c '…' to use one"
        );
        context.warn(&node.place, message);
    }
    context.spend(split.words.len(), 0, &node.place)?;
    let words = split.words.into_iter().map(|word| node.with(Value::Text(word)));
    node.value = Value::List(words.collect());
    Ok(())
}

#[expect(clippy::unnecessary_wraps, reason = "the table has one type of function")]
fn health_test(node: &mut Node, _: &mut Context<'_>) -> Result<(), Error> {
    if node.text().is_some() {
        node.value = Value::List(vec![node.with("CMD-SHELL"), node.clone()]);
    }
    Ok(())
}

fn gpus(node: &mut Node, context: &mut Context<'_>) -> Result<(), Error> {
    match node.text().filter(|_| !context.has_kept_variable(node)) {
        Some("all") => node.value = Value::List(vec![node.mapping([("count", "all".into())])]),
        Some(_) => return Err(node.error("gpus must be `all` or a list such as [{count: 1}]")),
        None => {}
    }
    Ok(())
}

fn device(node: &mut Node, context: &mut Context<'_>) -> Result<(), Error> {
    let Some(text) = node.text().filter(|_| !context.has_kept_variable(node)) else {
        return Ok(());
    };
    let (source, target, permissions) = match *text.splitn(4, ':').collect::<Vec<_>>() {
        [source] => (source, "", "rwm"),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => {
            let message = format!("the device {text:?} has too many colons; use the long form");
            return Err(node.error(message));
        }
    };
    let target = if target.is_empty() { source } else { target };
    let entries = [("source", source), ("target", target), ("permissions", permissions)];
    *node = node.mapping(entries.map(|(key, text)| (key, text.into())));
    Ok(())
}

fn volume(node: &mut Node, context: &mut Context<'_>) -> Result<(), Error> {
    if let Some(text) = node.text().filter(|_| !context.has_kept_variable(node)) {
        *node = mount::expand(text, node, context)?;
    }
    if let Some(Node { value: Value::Text(target), .. }) = node.get_mut("target") {
        *target = super::paths::clean(target);
    }
    Ok(())
}

fn ports(node: &mut Node, context: &mut Context<'_>) -> Result<(), Error> {
    let Value::List(items) = &mut node.value else { return Ok(()) };
    for item in std::mem::take(items) {
        let Some(text) = item.scalar().filter(|_| !context.has_kept_variable(&item)) else {
            items.push(item);
            continue;
        };
        let ports = port::parse(&text).map_err(|reason| {
            item.error(format!(
                "the port {text:?} is invalid: {reason}; write it like \"8080:80\" or \
                 \"127.0.0.1:53:53/udp\""
            ))
        })?;
        context.spend(ports.len(), 0, &item.place)?;
        for port in ports {
            let texts = [
                ("host_ip", port.host_ip),
                ("published", port.published),
                ("protocol", port.protocol),
            ];
            let given = texts.into_iter().filter(|(_, text)| !text.is_empty());
            let given = given.map(|(key, text)| (key, Value::Text(text)));
            items.push(item.mapping(given.chain([("target", Value::Int(port.target.into()))])));
        }
    }
    Ok(())
}

/// Turns both forms of `extra_hosts` into a list of `name=address`.
fn hosts(node: &mut Node, context: &mut Context<'_>) -> Result<(), Error> {
    if matches!(&node.value, Value::List(all) if all.iter().any(|host| context.has_kept_variable(host)))
    {
        return Ok(());
    }
    let mut hosts = Vec::new();
    let mut add = |name: &str, address: &str, item: &Node| {
        if name.is_empty() || name.contains([':', '=']) {
            return Err(item.error(format!("{name:?} is no host name; write name=address")));
        }
        context.spend(1, name.len(), &item.place)?;
        let bare = address.strip_prefix('[').and_then(|address| address.strip_suffix(']'));
        hosts.push(item.with(Value::Text(format!("{name}={}", bare.unwrap_or(address)))));
        Ok(())
    };
    match &node.value {
        Value::List(items) => items.iter().try_for_each(|item| {
            let text = item_text(item)?;
            let parts = text.split_once('=').or_else(|| text.split_once(':'));
            let (name, addresses) = parts.ok_or_else(|| {
                item.error(format!("the host {text:?} has no address; write name=address"))
            })?;
            addresses.split(',').try_for_each(|address| add(name, address, item))
        })?,
        Value::Map(entries) => entries.iter().try_for_each(|(name, value)| {
            let items = match &value.value {
                Value::List(items) => items.as_slice(),
                _ => std::slice::from_ref(value),
            };
            items.iter().try_for_each(|item| add(name, item_text(item)?, item))
        })?,
        _ => return Ok(()),
    }
    node.value = Value::List(hosts);
    Ok(())
}

/// Rewrites `external: {name: x}` into `external: true` and `name: x`.
fn external(resource: &mut Node, context: &mut Context<'_>) -> Result<(), Error> {
    let Some(external) = resource.get_mut("external") else { return Ok(()) };
    let Some(entries) = external.entries_mut() else { return Ok(()) };
    let name = entries.remove("name");
    if let Some((key, node)) = entries.iter().find(|(key, _)| !key.starts_with("x-")) {
        return Err(node.error(format!("external has no key {key:?}; write `external: true`")));
    }
    external.value = Value::Bool(true);
    let Some(name) = name else { return Ok(()) };
    if resource.get("name").is_some_and(|other| *other != name) {
        return Err(name.error("name and external.name differ; keep only name"));
    }
    let message = "external.name is deprecated; write `name` beside `external: true`";
    context.warn(&name.place, message.to_owned());
    resource.set_default("name", name.value);
    Ok(())
}
