//! Adds the defaults that depend on whether a key is absent, and demands the keys that have none.

use crate::Error;
use crate::tree::{Node, Value};

/// The mappings that can't do without some keys.
const REQUIRED: &[(&str, &[&str])] = &[
    ("models.*", &["model"]),
    ("services.*.build.secrets.*", &["source"]),
    ("services.*.configs.*", &["source"]),
    ("services.*.depends_on.*", &["condition"]),
    ("services.*.deploy.resources.reservations.devices.*", &["capabilities"]),
    ("services.*.develop.watch.*", &["path", "action"]),
    ("services.*.develop.watch.*.exec", &["command"]),
    ("services.*.devices.*", &["source", "target"]),
    ("services.*.env_file.*", &["path"]),
    ("services.*.ports.*", &["target"]),
    ("services.*.post_start.*", &["command"]),
    ("services.*.pre_stop.*", &["command"]),
    ("services.*.provider", &["type"]),
    ("services.*.secrets.*", &["source"]),
    ("services.*.volumes.*", &["type", "target"]),
];

type Fill = fn(&mut Node);

/// The mappings in a service that have defaults.
const DEFAULTS: &[(&str, Fill)] = &[
    ("build", |build| build.set_default("context", ".")),
    ("depends_on.*", |dependency| dependency.set_default("required", Value::Bool(true))),
    ("deploy.resources.reservations.devices.*", all_devices),
    ("env_file.*", |file| file.set_default("required", Value::Bool(true))),
    ("gpus.*", all_devices),
    ("ports.*", |port| port.set_default("mode", "ingress")),
    ("ports.*", |port| port.set_default("protocol", "tcp")),
    ("secrets.*", secret_target),
    ("volumes.*.bind", |bind| bind.set_default("create_host_path", Value::Bool(true))),
];

pub(super) fn fill(root: &mut Node) -> Result<(), Error> {
    for (pattern, keys) in REQUIRED {
        root.visit(pattern, &mut |node| {
            let Some(entries) = node.entries() else { return Ok(()) };
            let Some(key) = keys.iter().find(|key| !entries.contains_key(**key)) else {
                return Ok(());
            };
            let name = pattern.rsplit('.').find(|part| *part != "*").unwrap_or(pattern);
            Err(node.error(format!("this entry of {name} lacks the key `{key}`; add it")))
        })?;
    }
    root.visit("services.*", &mut |service| {
        DEFAULTS.iter().try_for_each(|(pattern, fill)| {
            service.visit(pattern, &mut |node| {
                fill(node);
                Ok(())
            })
        })
    })
}

fn all_devices(request: &mut Node) {
    if request.get("device_ids").is_none() {
        request.set_default("count", "all");
    }
}

fn secret_target(secret: &mut Node) {
    let target = format!("/run/secrets/{}", secret.text_of("source").unwrap_or_default());
    secret.set_default("target", Value::Text(target));
}
