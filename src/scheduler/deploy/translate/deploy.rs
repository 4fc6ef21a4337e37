//! The key `deploy` and Portolan's extensions: copies, restarts and the choice of hosts.

use compose::{Deploy, Preference};
use fleet_types::{Attribute, Constraint, Placeholders, Restart};
use serde_json::Value;

use super::draft::{Draft, Result, is_global, object};
use super::shared_volumes::ONLY_WRITER;
use super::swarm::has_swarms_placement;

pub(super) const ATTRIBUTES: &str = "use node.id, node.hostname, node.role, node.platform.os, \
                          node.platform.arch or node.labels.NAME";

impl<'a> Draft<'a> {
    pub(super) fn add_deploy(&mut self) -> Result {
        let Deploy {
            mode,
            replicas,
            restart_policy,
            placement,
            endpoint_mode,
            // These are in `request` and `resources`.
            labels: _,
            resources: _,
            // These are in `update`.
            update_config: _,
            rollback_config: _,
            // This is in `unsupported`.
            // `extension` reads these.
            extensions: _,
        } = self.service.deploy.clone().unwrap_or_default();
        if !["", "replicated", "global", "replicated-job", "global-job"].contains(&mode.as_str()) {
            let why = format!("deploy.mode can't be {mode:?}; use replicated or global");
            return Err(self.refuse("deploy.mode", &why));
        }
        self.read_swarm_key()?;
        self.add_extensions()?;
        self.add_reach(&endpoint_mode)?;
        self.add_copies(self.service.scale.or(replicas).unwrap_or(1))?;
        self.add_restart(restart_policy.as_ref(), mode.ends_with("-job"))?;
        self.add_placement_rules(&placement)
    }

    /// An extension may stand in the service or under `deploy`.
    pub(super) fn extension(&self, name: &str) -> Option<(String, &'a Value)> {
        find_extension(self.service, name)
    }

    /// Whether an extension with two values has the second one.
    pub(super) fn choose(&self, name: &str, no: &str, yes: &str) -> Result<bool> {
        match self.extension(name).map(|(key, value)| (key, text(value))) {
            Some((key, value)) if value != no && value != yes => {
                Err(self.refuse(&key, &format!("{name} must be {yes} or {no}, not {value:?}")))
            }
            found => Ok(found.is_some_and(|(_, value)| value == yes)),
        }
    }

    fn add_extensions(&mut self) -> Result {
        let is_singleton = self.choose("x-singleton", "false", "true")?;
        let packs = self.choose("x-placement", "spread", "pack")?;
        self.record.is_singleton = is_singleton && !self.is_one_off();
        self.record.placement.packs = packs;
        self.record.placement.spreads =
            !packs && (self.has_swarms_defaults || self.extension("x-placement").is_some());
        Ok(())
    }

    fn add_copies(&mut self, copies: i64) -> Result {
        if self.is_one_off() {
            self.record.replicas = 1;
            return Ok(());
        }
        let Ok(copies) = u32::try_from(copies) else {
            return Err(self.refuse("deploy.replicas", &format!("it can't have {copies} replicas")));
        };
        (self.record.replicas, self.record.is_global) = (copies, is_global(self.service));
        let mut networks = self.service.networks.values().flatten();
        let has_address = networks
            .any(|network| !network.ipv4_address.is_empty() || !network.ipv6_address.is_empty());
        let single = [
            ("container_name", self.record.container_name.is_some(), "container_name"),
            ("x-singleton", self.record.is_singleton, "x-singleton"),
            ("networks", has_address, "a fixed address"),
        ];
        match single.into_iter().find(|(_, is_set, _)| *is_set) {
            Some((key, _, what)) if copies > 1 || self.record.is_global => {
                Err(self
                    .refuse(key, &format!("{what} allows only one replica; remove it, or run one")))
            }
            _ => Ok(()),
        }
    }

    fn add_restart(&mut self, policy: Option<&compose::RestartPolicy>, is_job: bool) -> Result {
        let is_implied = self.has_swarms_defaults && self.swarm_would_restart();
        let restart = if is_implied { "any" } else { self.service.restart.as_str() };
        let (key, condition, attempts) = if let Some(policy) = policy {
            let condition = if policy.condition.is_empty() { "any" } else { &policy.condition };
            ("deploy.restart_policy", condition, Some(policy.max_attempts.unwrap_or(0)))
        } else {
            let (condition, attempts) = restart.split_once(':').unwrap_or((restart, "0"));
            ("restart", condition, attempts.parse().ok())
        };
        let (name, restart) = match condition {
            _ if self.is_one_off() => return Ok(()),
            "" | "no" | "none" => return Ok(()),
            "on-failure" => ("on-failure", Restart::OnFailure),
            // A job that has succeeded is complete.
            "any" | "always" | "unless-stopped" if is_job => ("on-failure", Restart::OnFailure),
            "any" | "always" => ("always", Restart::Always),
            "unless-stopped" => ("unless-stopped", Restart::Always),
            _ => {
                let why = format!(
                    "{key} can't be {condition:?}; use no, always, on-failure or unless-stopped"
                );
                return Err(self.refuse(key, &why));
            }
        };
        let Some(mut attempts) = attempts.and_then(|count| i32::try_from(count).ok()) else {
            return Err(self.refuse(key, "the limit for restarts must be a number, such as 3"));
        };
        if attempts > 0 && (restart == Restart::Always || self.record.is_singleton) {
            let what =
                "the limit for restarts has no effect: it needs on-failure, without x-singleton";
            self.warn(key, what);
            attempts = 0;
        } else if attempts > 0 && self.is_implied_singleton() {
            // The template keeps the limit, because it applies again after a `scale`.
            self.warn(key, &format!("the limit for restarts has no effect, because {ONLY_WRITER}"));
        }
        self.record.restart = restart;
        let policy = object! { "Name": name, "MaximumRetryCount": attempts };
        self.host.extend(object! { "RestartPolicy": policy });
        Ok(())
    }

    /// Reads the keys that limit or rank the hosts. `planner/fit.rs` applies them, and says how to add one.
    fn add_placement_rules(&mut self, placement: &compose::Placement) -> Result {
        let compose::Placement { constraints, preferences, max_replicas_per_node } = placement;
        for (index, text) in constraints.iter().enumerate() {
            let why =
                format!("can't evaluate the constraint {text:?}; {ATTRIBUTES}, with == or !=");
            let key = format!("deploy.placement.constraints.{index}");
            let constraint = constraint(text).ok_or_else(|| self.refuse(&key, &why))?;
            self.record.placement.constraints.push(constraint);
        }

        for (index, Preference { spread }) in preferences.iter().enumerate() {
            let why = format!("can't spread over {spread:?}; {ATTRIBUTES}");
            let key = format!("deploy.placement.preferences.{index}");
            let attribute = attribute(spread).ok_or_else(|| self.refuse(&key, &why))?;
            self.record.placement.spread_over.push(attribute);
        }

        // A limit of 0 means that there is none.
        let limit = u32::try_from(*max_replicas_per_node).ok();
        self.record.placement.copies_a_host = limit.filter(|limit| *limit > 0);
        Ok(())
    }

    /// Whether the service is written for Swarm. In other files, `{{…}}` is plain text.
    pub(super) fn is_for_swarm(&self) -> bool {
        self.has_swarms_defaults || self.service.deploy.as_ref().is_some_and(has_swarms_placement)
    }

    pub(super) fn find_placeholders(&mut self) {
        let service = self.service;
        // Braces can't be meant as text in the name of a volume or of a host.
        let mut names = self.template.volumes.keys();
        let is_in_name =
            names.any(|name| Placeholders::are_in(name)) || service.hostname.contains(".Task.Slot");
        if !self.is_for_swarm() && !self.has_copy_names() && !is_in_name {
            if service.environment.values().flatten().any(|value| value.contains(".Task.Slot")) {
                let what =
                    "{{.Task.Slot}} stays as it is; deploy.mode: replicated turns placeholders on";
                self.warn("environment", what);
            }
            return;
        }
        let texts = service.environment.values().flatten().chain([&service.hostname]);
        let texts = texts.chain(service.volumes.iter().map(|mount| &mount.source));
        let texts: Vec<_> = texts.chain(self.template.volumes.keys()).collect();
        self.template.has_placeholders =
            self.has_copy_names() || texts.iter().any(|text| Placeholders::are_in(text));
        let has_unknown = |text: &&String| {
            let rest = Placeholders::default().fill(text);
            rest.contains("{{")
                && [".Node.", ".Service.", ".Task."].iter().any(|prefix| rest.contains(prefix))
        };
        if texts.iter().any(has_unknown) {
            self.warn(
                "",
                "a placeholder stays as it is: only plain ones such as {{.Node.ID}} work",
            );
        }
    }
}

/// The value of an extension, with its key.
pub(super) fn find_extension<'a>(
    service: &'a compose::Service,
    name: &str,
) -> Option<(String, &'a Value)> {
    let own = service.extensions.get(name).map(|value| (name.to_owned(), value));
    let under_deploy = service.deploy.as_ref().and_then(|deploy| deploy.extensions.get(name));
    own.or_else(|| under_deploy.map(|value| (format!("deploy.{name}"), value)))
}

/// A variable makes a text of a number, so both are read alike.
pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

pub(super) fn constraint(text: &str) -> Option<Constraint> {
    let is_equal = !text.contains("!=");
    let (name, value) = text.split_once(if is_equal { "==" } else { "!=" })?;
    let (attribute, value) = (attribute(name)?, value.trim());
    let value = match attribute {
        Attribute::Architecture => architecture_in_go(&value.to_ascii_lowercase()),
        _ => value.to_owned(),
    };
    (!value.is_empty()).then_some(Constraint { attribute, is_equal, value })
}

fn attribute(name: &str) -> Option<Attribute> {
    let name = name.trim();
    Some(match name.to_ascii_lowercase().as_str() {
        "node.id" => Attribute::Id,
        "node.hostname" => Attribute::Hostname,
        "node.role" => Attribute::Role,
        "node.platform.os" => Attribute::Os,
        "node.platform.arch" => Attribute::Architecture,
        _ => Attribute::Label(
            name.strip_prefix("node.labels.").filter(|label| !label.is_empty())?.to_owned(),
        ),
    })
}

/// Returns Go's name of an architecture that the kernel or a user has named, such as `x86_64`.
pub(super) fn architecture_in_go(name: &str) -> String {
    match name {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "armv5l" | "armv6l" | "armv7l" | "armv8l" | "armhf" => "arm",
        "i386" | "i686" => "386",
        "loongarch64" => "loong64",
        other => other,
    }
    .to_owned()
}
