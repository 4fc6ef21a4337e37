//! Finds the variables that a deployment would take from running services (pure).
//!
//! Docker Compose only warns of a variable that is not set. On a cluster, that lets a colleague without `.env` empty the
//! passwords of production. So each service notes the names that have had a value, and the sender says which it lacks.
//!
//! A line that is missing from an `env_file` counts in the same way, and so does a variable that falls back to its default.

use std::collections::BTreeMap;

use fleet_types::Service;
use fleet_types::api::UnsetVariables;
use fleet_types::harms::{Harm, Harms};
use fleet_types::template::{DeliveryKind, Template};
use serde_json::Value;

/// Parts of the names of variables that lead to a database, and the beginnings of such addresses.
const DATABASE_NAMES: [&str; 9] = [
    "CONNECTIONSTRING",
    "DATABASE",
    "DATASOURCE",
    "DB",
    "DSN",
    "MONGO",
    "PGHOST",
    "POSTGRES",
    "SQL",
];
const DATABASE_SCHEMES: [&str; 7] =
    ["jdbc:", "mariadb://", "mongodb://", "mongodb+", "mysql://", "postgres://", "postgresql://"];

/// Adds the variables that the service `old` has had a value for, and that the sender lacks. `templates` are its old and its
/// new one. The old one is empty after `down`.
pub(super) fn add_lost_variables(
    (name, old): (&str, &Service),
    templates: [&Template; 2],
    unset: &UnsetVariables,
    harms: &mut Harms,
) {
    let [had, has] = templates.map(environment);
    let Some(noted) = &old.variables else {
        for variable in guess_emptied(&had, &has, unset) {
            harms.add(Harm::EmptiedVariable, variable, name);
        }
        return;
    };

    for variable in noted.used.intersection(&unset.emptied) {
        harms.add(Harm::EmptiedVariable, variable, name);
    }
    for variable in &noted.from_files {
        let vanishes = has.get(variable).is_none_or(String::is_empty);
        if unset.has_env_file && vanishes {
            harms.add(Harm::EmptiedVariable, variable, name);
        }
    }
    for variable in noted.used.intersection(&unset.defaulted) {
        if !noted.like_default.contains(variable) {
            harms.add(Harm::DefaultedVariable, variable, name);
        }
    }
}

/// See [`Service::names_database`].
pub(super) fn names_database(template: &Template) -> bool {
    let request = serde_json::json!(template.request).to_string();
    let mut names = environment(template).into_keys().map(|name| name.to_uppercase());
    names.any(|name| DATABASE_NAMES.iter().any(|part| name.contains(part)))
        || DATABASE_SCHEMES.iter().any(|scheme| request.contains(scheme))
        || template.deliveries.iter().any(|file| file.kind == DeliveryKind::Secret)
}

/// An earlier release has noted no names. So the container's own variables have to show the loss.
fn guess_emptied<'a>(
    had: &'a BTreeMap<String, String>,
    has: &BTreeMap<String, String>,
    unset: &UnsetVariables,
) -> Vec<&'a String> {
    let is_lost = |name: &String| match has.get(name) {
        Some(value) => value.is_empty() && !unset.emptied.is_empty(),
        None => unset.lacks_env_file || unset.emptied.contains(name),
    };
    let filled = had.iter().filter(|(_, value)| !value.is_empty());
    filled.map(|(name, _)| name).filter(|name| is_lost(name)).collect()
}

/// The variables of a template's containers.
fn environment(template: &Template) -> BTreeMap<String, String> {
    let lines = template.request.get("Env").and_then(Value::as_array).into_iter().flatten();
    let pairs = lines.filter_map(|line| line.as_str()?.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_or_an_address_shows_a_database() {
        for (line, expected) in [
            ("WORDPRESS_DB_HOST=x", true),
            ("ConnectionStrings__Default=x", true),
            ("STORE=postgresql://x", true),
            ("DEBUG=mysql", false),
            ("API=https://x", false),
        ] {
            let request = [("Env".to_owned(), serde_json::json!([line]))].into_iter().collect();
            assert_eq!(
                names_database(&Template { request, ..Template::default() }),
                expected,
                "{line}"
            );
        }
    }

    /// The other rules are tested from Compose files, in the crate `deploy`.
    #[test]
    fn without_noted_names_the_variables_of_the_container_show_a_loss() {
        let template = |line: &str| {
            let request = [("Env".to_owned(), serde_json::json!([line]))].into_iter().collect();
            Template { request, ..Template::default() }
        };
        let unset =
            UnsetVariables { emptied: ["PASSWORD".to_owned()].into(), ..UnsetVariables::default() };
        for (new, expected) in [("KEY=", Some((Harm::EmptiedVariable, "KEY"))), ("OTHER=1", None)] {
            let mut harms = Harms::default();
            let templates = [&template("KEY=precious"), &template(new)];
            add_lost_variables(("web", &Service::default()), templates, &unset, &mut harms);
            assert_eq!(harms.names().next(), expected, "{new}");
        }
    }
}
