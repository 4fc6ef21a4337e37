//! Notes which variables each service uses, so that a deployment can tell when one has lost its value.

use std::collections::{BTreeMap, BTreeSet};

/// The names of the variables of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VariableUse {
    /// Those that its lines use, and that are not empty.
    pub filled: BTreeSet<String>,
    /// Those that are not set, and give nothing.
    pub emptied: BTreeSet<String>,
    /// Those that give their default.
    pub defaulted: BTreeSet<String>,
    /// Those that are set to an empty text, and give nothing.
    pub blank: BTreeSet<String>,
    /// Those whose value is the default that they would give anyway.
    pub like_default: BTreeSet<String>,
    /// Those that its `env_file` gives it, and that are not empty.
    pub from_files: BTreeSet<String>,
    /// The lines of its `env_file` that have the value of a stored secret.
    pub stored_lines: BTreeSet<String>,
    /// Whether an `env_file` that is not required doesn't exist.
    pub lacks_env_file: bool,
}

/// The variables of all parts of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The part that is being read.
    pub(crate) part: Part,
    parts: BTreeMap<Part, VariableUse>,
    /// The services that each one extends.
    bases: BTreeMap<String, BTreeSet<String>>,
}

/// A part of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// What any service may depend on, such as `.env` and the section `configs`.
    #[default]
    Shared,
    Service(String),
    /// A top-level key with `x-`. Its aliases count where they stand.
    Extension,
}

impl Usage {
    /// What is noted of the present part.
    pub(crate) fn present(&mut self) -> &mut VariableUse {
        self.parts.entry(self.part.clone()).or_default()
    }

    /// Notes that the present part uses a variable. `has_default` says that it gives a text even without a value.
    pub(crate) fn note(&mut self, name: &str, value: Option<&str>, has_default: bool) {
        let present = self.present();
        let names = match value {
            Some("") => &mut present.blank,
            Some(_) => &mut present.filled,
            None if has_default => &mut present.defaulted,
            None => &mut present.emptied,
        };
        names.insert(name.to_owned());
    }

    pub(crate) fn note_base(&mut self, service: &str, base: &str) {
        self.bases.entry(service.to_owned()).or_default().insert(base.to_owned());
    }

    /// The variables of a service, with those of the services that it extends, and the shared ones.
    pub fn of_service(&self, service: &str) -> VariableUse {
        let mut parts = BTreeSet::from([Part::Shared]);
        let mut pending = vec![service];
        while let Some(name) = pending.pop() {
            if parts.insert(Part::Service(name.to_owned())) {
                pending.extend(self.bases.get(name).into_iter().flatten().map(String::as_str));
            }
        }

        let mut all =
            self.parts.get(&Part::Service(service.to_owned())).cloned().unwrap_or_default();
        for part in parts.iter().filter_map(|part| self.parts.get(part)) {
            all.filled.extend(part.filled.iter().cloned());
            all.emptied.extend(part.emptied.iter().cloned());
            all.defaulted.extend(part.defaulted.iter().cloned());
            all.blank.extend(part.blank.iter().cloned());
            all.like_default.extend(part.like_default.iter().cloned());
        }
        all
    }
}
