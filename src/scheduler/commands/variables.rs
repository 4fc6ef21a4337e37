//! Finds the variables that a deployment would take from running services (pure).
//!
//! Docker Compose only warns of a variable that is not set. On a cluster, that lets a colleague without `.env` empty the
//! passwords of production. So each service notes the names that have had a value, and the sender says which it lacks.
//!
//! A line that is missing from an `env_file` counts in the same way.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::Project;
use fleet_types::api::{Deployment, UnsetVariables};
use fleet_types::template::Template;
use record::{Raw, Record as _};
use serde_json::Value;

/// Maximum number of variables, and of services, that a sentence names.
const NAMED_MAX: usize = 10;

/// The variables that have a value now, and that the sender of a deployment lacks. Each has its services.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LostVariables {
    /// Those that become empty, or vanish.
    pub emptied: BTreeMap<String, BTreeSet<String>>,
    /// Those that get the file's default.
    pub defaulted: BTreeMap<String, BTreeSet<String>>,
}

impl LostVariables {
    /// Compares a project before and after a deployment. `blob` has the templates of both.
    pub fn of<'a>(
        before: &Project,
        after: &Project,
        deployment: &Deployment,
        blob: &dyn Fn(&str) -> Option<&'a Raw>,
    ) -> Self {
        let mut lost = Self::default();
        for (name, unset) in &deployment.unset {
            let Some((old, new)) = before.services.get(name).zip(after.services.get(name)) else {
                continue;
            };
            if old.template == new.template {
                continue;
            }

            let [had, has] = [old, new].map(|service| environment(blob(&service.template)));
            let vanishes = |variable: &&String| {
                !has.contains_key(*variable) && !unset.agreed.contains(*variable)
            };
            let emptied: Vec<&String> = match &old.variables {
                Some(noted) => {
                    let of_files = noted.from_files.iter().filter(|_| unset.has_env_file);
                    noted
                        .used
                        .intersection(&unset.emptied)
                        .chain(of_files.filter(vanishes))
                        .collect()
                }
                None => guess_emptied(&had, &has, unset),
            };
            for variable in emptied {
                lost.emptied.entry(variable.clone()).or_default().insert(name.clone());
            }

            let used = old.variables.iter().flat_map(|noted| &noted.used);
            for variable in used.filter(|variable| unset.defaulted.contains(*variable)) {
                lost.defaulted.entry(variable.clone()).or_default().insert(name.clone());
            }
        }
        lost
    }

    /// Says which variables become empty, and how to go on. `None` if there are none.
    pub fn emptied_sentence(&self) -> Option<String> {
        let first = self.emptied.keys().next()?;
        Some(format!(
            "this would empty what the running version has, because it is not set here: {}. To keep a value, set \
             it, or store it with \"portolan secret set\". A line of an env_file must be in that file, or be stored \
             with \"portolan secret set --from-env-file FILE\". To empty it, set it to nothing, as in \"{first}= \
             portolan compose up\"",
            listed(&self.emptied)
        ))
    }

    /// Says which variables get their default. `None` if there are none.
    pub fn defaulted_sentence(&self) -> Option<String> {
        let sentence =
            "the running version has a value for these, and now they get the file's default";
        (!self.defaulted.is_empty()).then(|| format!("{sentence}: {}", listed(&self.defaulted)))
    }
}

/// An earlier release has noted no names. So the container's own variables have to show the loss.
fn guess_emptied<'a>(
    had: &'a BTreeMap<String, String>,
    has: &BTreeMap<String, String>,
    unset: &UnsetVariables,
) -> Vec<&'a String> {
    let is_lost = |name: &String| match has.get(name) {
        _ if unset.agreed.contains(name) => false,
        Some(value) => value.is_empty() && !unset.emptied.is_empty(),
        None => unset.lacks_env_file || unset.emptied.contains(name),
    };
    let filled = had.iter().filter(|(_, value)| !value.is_empty());
    filled.map(|(name, _)| name).filter(|name| is_lost(name)).collect()
}

/// The variables of a template's containers.
fn environment(template: Option<&Raw>) -> BTreeMap<String, String> {
    let template = template.and_then(|raw| Template::decode(&raw.0).ok()).unwrap_or_default();
    let lines = template.request.get("Env").and_then(Value::as_array).into_iter().flatten();
    let pairs = lines.filter_map(|line| line.as_str()?.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Such as `KEY (web, worker), TOKEN (db)`.
fn listed(variables: &BTreeMap<String, BTreeSet<String>>) -> String {
    let with_services = |(name, services): (&String, &BTreeSet<String>)| {
        let services: Vec<_> = services.iter().take(NAMED_MAX).map(String::as_str).collect();
        format!("{name} ({})", services.join(", "))
    };
    let mut parts: Vec<_> = variables.iter().take(NAMED_MAX).map(with_services).collect();
    if variables.len() > NAMED_MAX {
        parts.push(format!("and {} more", variables.len() - NAMED_MAX));
    }
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use fleet_types::{NotedVariables, Service};

    use super::*;

    fn names(words: &str) -> BTreeSet<String> {
        words.split_whitespace().map(str::to_owned).collect()
    }

    /// The variables that `web` loses if its containers get `new` in place of `KEY=precious`.
    fn lost(variables: Option<&NotedVariables>, new: &str, unset: UnsetVariables) -> String {
        let template = |line: &str| {
            let request = [("Env".to_owned(), serde_json::json!([line]))].into_iter().collect();
            (line.to_owned(), Raw::of(&Template { request, ..Template::default() }))
        };
        let blobs = BTreeMap::from(["KEY=precious", new].map(template));
        let project = |template: &str| {
            let web = Service {
                template: template.to_owned(),
                variables: variables.cloned(),
                ..Service::default()
            };
            Project { services: [("web".to_owned(), web)].into(), ..Project::default() }
        };

        let deployment =
            Deployment { unset: [("web".to_owned(), unset)].into(), ..Deployment::default() };
        let lost = LostVariables::of(&project("KEY=precious"), &project(new), &deployment, &|id| {
            blobs.get(id)
        });
        format!("{}/{}", listed(&lost.emptied), listed(&lost.defaulted))
    }

    #[test]
    fn a_variable_is_lost_if_it_has_had_a_value_and_the_sender_lacks_it() {
        let used = || Some(NotedVariables { used: names("PASSWORD"), ..NotedVariables::default() });
        let of_file =
            || Some(NotedVariables { from_files: names("KEY"), ..NotedVariables::default() });
        let emptied = |words| UnsetVariables { emptied: names(words), ..UnsetVariables::default() };
        let defaulted =
            UnsetVariables { defaulted: names("PASSWORD"), ..UnsetVariables::default() };
        let file =
            |agreed| UnsetVariables { has_env_file: true, agreed: names(agreed), ..emptied("") };
        for (case, noted, new, unset, expected) in [
            ("a part of a value", used(), "KEY=user:", emptied("PASSWORD"), "PASSWORD (web)/"),
            ("never set", used(), "KEY=other", emptied("OPTIONAL"), "/"),
            ("nothing changes", used(), "KEY=precious", emptied("PASSWORD"), "/"),
            ("a default", used(), "KEY=dev", defaulted, "/PASSWORD (web)"),
            ("an outdated env_file", of_file(), "OTHER=1", file(""), "KEY (web)/"),
            ("agreed in the shell", of_file(), "OTHER=1", file("KEY"), "/"),
            ("agreed in the file", of_file(), "KEY=", file(""), "/"),
            ("env_file is removed", of_file(), "OTHER=1", emptied("X"), "/"),
            ("after an upgrade", None, "KEY=", emptied("PASSWORD"), "KEY (web)/"),
            ("removed after an upgrade", None, "OTHER=1", emptied("PASSWORD"), "/"),
        ] {
            assert_eq!(lost(noted.as_ref(), new, unset), expected, "{case}");
        }
    }
}
