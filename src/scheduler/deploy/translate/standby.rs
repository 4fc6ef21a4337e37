//! The top-level key `x-standby`.
//!
//! The key concerns the whole project, so only `up` reads it, and the server decides which data it covers.

use std::time::Duration;

use base::go_format::parse_duration_nanos;
use compose::{Place, Project};
use fleet_types::Constraint;
use fleet_types::standby::Rule;
use serde_json::{Map, Value};
use units::duration::format;

use super::deploy::{ATTRIBUTES, constraint, text};
use super::draft::Result;
use super::project::TranslateError;

const KEY: &str = "x-standby";
const FORMS: &str = "write true, false, or a mapping such as { max_loss: 30s }";
const SETTINGS: [&str; 4] = ["max_loss", "every", "after", "constraints"];

/// Reads the key. `None` if the project has no standby.
pub(crate) fn standby_rule(project: &Project) -> Result<Option<Rule>> {
    check_places(project)?;

    let Some(value) = project.extensions.get(KEY) else { return Ok(None) };
    let why = match value {
        Value::Object(settings) if !settings.is_empty() => {
            return Settings { project, settings }.rule().map(Some);
        }
        Value::Object(_) | Value::Null => "it is empty".to_owned(),
        _ => match text(value).trim().to_lowercase().as_str() {
            "true" | "yes" | "on" => return Ok(Some(Rule::default())),
            "false" | "no" | "off" => return Ok(None),
            "" => "it is empty".to_owned(),
            _ => format!("it can't be {value}"),
        },
    };
    Err(refuse(project, KEY, &format!("{why}; {FORMS}")))
}

fn refuse(project: &Project, key: &str, why: &str) -> TranslateError {
    TranslateError { place: project.place(key), message: format!("{key}: {why}") }
}

fn resembles_key(key: &str) -> bool {
    matches!(key.to_lowercase().replace(['-', '_'], "").as_str(), "xstandby" | "xstandbys")
}

/// Refuses the key where it has no effect.
fn check_places(project: &Project) -> Result {
    for (name, service) in project.services.iter().chain(&project.disabled_services) {
        let under_deploy = service.deploy.as_ref().map(|deploy| ("deploy.", &deploy.extensions));
        for (prefix, extensions) in [("", &service.extensions)].into_iter().chain(under_deploy) {
            if let Some(key) = extensions.keys().find(|key| resembles_key(key)) {
                let place = service.place(&format!("{prefix}{key}"));
                return Err(misplaced(place, &format!("service {name}")));
            }
        }
    }
    for (name, volume) in &project.volumes {
        if let Some(key) = volume.extensions.keys().find(|key| resembles_key(key)) {
            let place = project.place(&format!("volumes.{name}.{key}"));
            return Err(misplaced(place, &format!("volume {name}")));
        }
    }
    Ok(())
}

fn misplaced(place: Place, owner: &str) -> TranslateError {
    let message =
        format!("{owner}: {KEY} covers all data of the project; move it to the top level");
    TranslateError { place, message }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The long form of the key.
struct Settings<'a> {
    project: &'a Project,
    settings: &'a Map<String, Value>,
}

impl Settings<'_> {
    fn rule(&self) -> Result<Rule> {
        if let Some(key) = self.settings.keys().find(|key| !SETTINGS.contains(&key.as_str())) {
            return Err(self.refuse(key, &format!("unknown key; use {}", SETTINGS.join(", "))));
        }

        let usual = Rule::default();
        let max_loss_ms = self.time("max_loss", Rule::MAX_LOSS_MIN)?;
        let usual_every = max_loss_ms.map_or(usual.every_ms, |most| usual.every_ms.min(most / 4));
        let rule = Rule {
            max_loss_ms,
            every_ms: self.time("every", Rule::EVERY_MIN)?.unwrap_or(usual_every),
            after_ms: self.time("after", Rule::AFTER_MIN)?.unwrap_or(usual.after_ms),
            constraints: self.constraints()?,
        };

        // Each time is in its own range, so only `every` can be too long for `max_loss`.
        if let Some(most) = rule.max_loss()
            && !rule.is_valid()
        {
            let limit = (most / 2).min(rule.late_after().saturating_sub(Duration::from_secs(1)));
            let why =
                format!("with a max_loss of {}, it may be at most {}", format(most), format(limit));
            return Err(self.refuse("every", &why));
        }
        Ok(rule)
    }

    /// Reads a time, in milliseconds.
    fn time(&self, key: &str, least: Duration) -> Result<Option<u64>> {
        let Some(value) = self.settings.get(key) else { return Ok(None) };
        let nanos = parse_duration_nanos(text(value).trim()).ok();
        let time = nanos.and_then(|nanos| u64::try_from(nanos).ok()).map(Duration::from_nanos);
        if let Some(time) = time.filter(|time| (least..=Rule::TIME_MAX).contains(time)) {
            return Ok(Some(millis(time)));
        }

        let hours = Rule::TIME_MAX.as_secs() / 3600;
        let why = format!("write a time from {} to {hours}h with its unit", format(least));
        Err(self.refuse(key, &format!("{why}, not {value}")))
    }

    fn constraints(&self) -> Result<Vec<Constraint>> {
        let Some(value) = self.settings.get("constraints") else { return Ok(Vec::new()) };
        let Value::Array(entries) = value else {
            let why = "write a list, such as [node.labels.zone == b]";
            return Err(self.refuse("constraints", why));
        };

        let mut constraints = Vec::new();
        for (index, entry) in entries.iter().enumerate() {
            let Some(parsed) = entry.as_str().and_then(constraint) else {
                let why = format!("can't evaluate {entry}; {ATTRIBUTES}, with == or !=");
                return Err(self.refuse(&format!("constraints.{index}"), &why));
            };
            constraints.push(parsed);
        }
        Ok(constraints)
    }

    fn refuse(&self, key: &str, why: &str) -> TranslateError {
        refuse(self.project, &format!("{KEY}.{key}"), why)
    }
}
