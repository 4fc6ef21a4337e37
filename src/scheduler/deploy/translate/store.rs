//! `x-store`. The host adds the variables, because each container has a token of its own.

use fleet_types::project_store::{ADDRESS_VARIABLE, TOKEN_VARIABLES};

use super::draft::{Draft, Result};

const KEY: &str = "x-store";

impl Draft<'_> {
    pub(super) fn add_store(&mut self) -> Result {
        if !self.choose(KEY, "false", "true")? {
            return Ok(());
        }
        let mode = &self.service.network_mode;
        if mode == "host" || mode.starts_with("service:") || mode.starts_with("container:") {
            let why = format!(
                "x-store needs a loopback address that only this container reaches; remove network_mode: {mode}"
            );
            return Err(self.refuse(KEY, &why));
        }
        let runtime = &self.service.runtime;
        if ["runsc", "kata"].iter().any(|name| runtime.contains(name)) {
            let why = format!(
                "x-store can't listen in a container of the runtime {runtime}, which has its own kernel"
            );
            return Err(self.refuse(KEY, &why));
        }
        let mut variables = TOKEN_VARIABLES.into_iter().chain([ADDRESS_VARIABLE]);
        if let Some(name) = variables.find(|name| self.service.environment.contains_key(*name)) {
            return Err(
                self.refuse(KEY, &format!("x-store sets {name}; remove it from the environment"))
            );
        }
        self.record.uses_store = true;
        self.template.uses_store = true;
        Ok(())
    }
}
