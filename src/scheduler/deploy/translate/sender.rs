//! What a deployment says of the machine that sends it: the variables that it lacks, and its clone.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;

use compose::VariableUse;
use fleet_types::NotedVariables;
use fleet_types::api::{Checkout, UnsetVariables};

use super::draft::Draft;

/// Describes the clone by its first Compose file, or by its folder. It has no targets yet.
pub(crate) fn checkout(project: &compose::Project) -> Option<Checkout> {
    let files = project.config_files.iter().filter(|file| file.is_absolute());
    let metadata = files.chain([&project.working_dir]).find_map(|path| path.metadata().ok())?;
    let mode = metadata.mode() & 0o777;
    Some(Checkout { uid: metadata.uid(), gid: metadata.gid(), mode, ..Checkout::default() })
}

impl Draft<'_> {
    pub(super) fn add_variables(&mut self) {
        let used = self.project.usage.of_service(self.name);
        self.record.variables = Some(self.noted_variables(&used));

        // An empty value is no consent: `.env` may come from its template, and CI sets a secret that it lacks to an empty text.
        let blank = &used.blank - &used.defaulted;
        let unset = UnsetVariables {
            emptied: &used.emptied | &blank,
            defaulted: used.defaulted,
            has_env_file: !self.service.env_file.is_empty(),
            lacks_env_file: used.lacks_env_file,
        };
        if unset != UnsetVariables::default() {
            self.whole.deployment.unset.insert(self.key.to_owned(), unset);
        }
    }

    fn noted_variables(&self, used: &VariableUse) -> NotedVariables {
        let stored: BTreeSet<_> = self.project.stored_secrets.0.keys().cloned().collect();
        NotedVariables {
            used: used.filled.clone(),
            from_files: used.from_files.clone(),
            from_secrets: &(&used.filled & &stored) | &used.stored_lines,
            own_lines: &(&used.from_files & &stored) - &used.stored_lines,
            like_default: used.like_default.clone(),
        }
    }

    /// Notes that the Compose file says nothing of the owner and the mode of the path at `target`.
    pub(super) fn leave_modes_open(&mut self, target: &str) {
        if let Some(checkout) = &mut self.whole.deployment.checkout {
            checkout.targets.entry(self.key.to_owned()).or_default().insert(target.to_owned());
        }
    }
}
