//! `x-primary`. Its commands may have secrets, so they go into the template, and no error quotes them.

use base::go_format::parse_duration_nanos;
use fleet_types::PrimaryRule;
use fleet_types::template::RoleCommands;
use serde_json::Value;

use super::deploy::text;
use super::draft::{Draft, Result};
use super::reach::forwarded;

const FIELDS: [&str; 5] = ["test", "interval", "timeout", "handover", "handover_timeout"];

/// What is wrong with the value of `x-primary`.
#[derive(Debug, thiserror::Error)]
enum Mistake {
    #[error("x-primary needs a test, as in {{ test: curl -fs localhost:8008/primary }}")]
    NoTest,
    #[error(
        "x-primary has no key {0:?}; it has test, interval, timeout, handover and handover_timeout"
    )]
    UnknownField(String),
    #[error(
        "x-primary.{0} must be a command for the shell, or a list of texts that begins with CMD or CMD-SHELL"
    )]
    Command(&'static str),
    #[error("x-primary.{0} must be a time from 100ms to 1h")]
    Time(&'static str),
    #[error("x-primary.handover_timeout needs a handover")]
    NoHandover,
}

impl Draft<'_> {
    /// This needs the networks, the routes, the policies and the schedule.
    pub(super) fn add_primary(&mut self) -> Result {
        let Some((key, value)) = self.extension("x-primary").filter(|_| !self.is_one_off()) else {
            return Ok(());
        };
        let commands = read(value).map_err(|mistake| self.refuse(&key, &mistake.to_string()))?;
        if let Some(why) = self.why_no_primary() {
            return Err(self.refuse(&key, &format!("x-primary {why}")));
        }
        if let Some((name, other)) = self.taken_name_for_reads() {
            let why = format!(
                "x-primary needs the name {name} for reads, but the service {other} has it"
            );
            return Err(self.refuse(&key, &why));
        }
        self.record.primary = Some(PrimaryRule { has_handover: !commands.handover.is_empty() });
        self.template.primary = Some(commands);
        Ok(())
    }

    fn why_no_primary(&self) -> Option<&'static str> {
        let record = &self.record;
        let networks = &record.reach.networks;
        let obstacles = [
            (record.cron.is_some(), "can't be combined with x-cron"),
            (
                networks.is_empty(),
                "needs a network in which the service has a name; remove network_mode",
            ),
            (
                record.reach.is_dnsrr,
                "needs one address for the service; remove endpoint_mode: dnsrr",
            ),
            (
                networks.values().any(|presence| !presence.fixed.is_empty()),
                "needs one address for the service; remove ipv4_address and ipv6_address",
            ),
            (
                record.update.parallelism != 1 || record.rollback.parallelism != 1,
                "replaces one replica at a time; remove parallelism",
            ),
            (
                record.reach.balances_ports,
                "leads all connections to one replica; remove balanced from x-publish",
            ),
            (
                record.routes.iter().any(|route| route.options.is_sticky),
                "leads all requests to one replica; remove sticky",
            ),
            (
                self.service
                    .ports
                    .iter()
                    .any(|port| port.mode != "host" && forwarded(port).is_none()),
                "leads only fixed ports without an address to the primary, such as 5432:5432; \
                 give a port mode: host if it shall lead to the replica on its host",
            ),
        ];
        obstacles.into_iter().find_map(|(holds, why)| holds.then_some(why))
    }

    /// A name of the replicas that another service has, and that service.
    fn taken_name_for_reads(&self) -> Option<(String, &str)> {
        let own = self.record.reach.networks.values().flat_map(|presence| &presence.names);
        own.map(|name| format!("{name}-replicas")).find_map(|wanted| {
            let (other, _) = self.others().into_iter().find(|(name, other)| {
                let aliases =
                    other.networks.values().flatten().flat_map(|network| &network.aliases);
                aliases
                    .map(String::as_str)
                    .chain([*name])
                    .any(|name| name.eq_ignore_ascii_case(&wanted))
            })?;
            Some((wanted, other))
        })
    }
}

fn read(value: &Value) -> std::result::Result<RoleCommands, Mistake> {
    let fields = value.as_object().ok_or(Mistake::NoTest)?;
    if let Some(unknown) = fields.keys().find(|name| !FIELDS.contains(&name.as_str())) {
        return Err(Mistake::UnknownField(unknown.clone()));
    }
    if fields.contains_key("handover_timeout") && !fields.contains_key("handover") {
        return Err(Mistake::NoHandover);
    }
    let command = |name: &'static str| {
        fields.get(name).map(|value| words(value).ok_or(Mistake::Command(name))).transpose()
    };
    let time = |name: &'static str, default| {
        fields.get(name).map_or(Some(default), millis).ok_or(Mistake::Time(name))
    };
    Ok(RoleCommands {
        test: command("test")?.ok_or(Mistake::NoTest)?,
        interval_ms: time("interval", 500)?,
        timeout_ms: time("timeout", 30_000)?,
        handover: command("handover")?.unwrap_or_default(),
        handover_timeout_ms: time("handover_timeout", 60_000)?,
    })
}

fn millis(value: &Value) -> Option<u64> {
    let nanos = parse_duration_nanos(&text(value)).ok()?;
    u64::try_from(nanos / 1_000_000).ok().filter(|millis| RoleCommands::MILLIS.contains(millis))
}

/// Reads a command as `healthcheck.test` has it.
fn words(value: &Value) -> Option<Vec<String>> {
    let written: Vec<&str> = match value {
        Value::Array(list) => list.iter().map(Value::as_str).collect::<Option<_>>()?,
        other => vec!["CMD-SHELL", other.as_str()?],
    };
    let (kind, rest) = written.split_first()?;
    let shell: &[&str] = match *kind {
        "CMD" => &[],
        "CMD-SHELL" => &["/bin/sh", "-c"],
        _ => return None,
    };
    let is_valid = !rest.first()?.trim().is_empty() && !rest.iter().any(|word| word.contains('\0'));
    is_valid.then(|| shell.iter().chain(rest).map(|word| (*word).to_owned()).collect())
}
