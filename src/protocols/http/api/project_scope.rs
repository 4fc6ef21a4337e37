//! What the routes for Compose projects need to know of a token for single projects.

use acl::{Level, Resource};
use fleet_types::confinement::{Access, Scope};

use super::call::Call;
use super::error::Failure;

impl Call {
    /// The projects of the caller; `None` if it may deploy anything.
    pub(super) fn scope(&self) -> Option<Scope> {
        let access = |level| if level == Level::Write { Access::Write } else { Access::Read };
        let projects = self.rights.as_ref()?.projects()?.into_iter();
        Some(Scope(projects.map(|(name, level)| (name.to_owned(), access(level))).collect()))
    }

    /// Fails with 403 unless the caller may do that with the project.
    pub(super) fn require_project(&self, name: &str, level: Level) -> Result<(), Failure> {
        self.scope().map_or(Ok(()), |_| self.require(Resource::Deploy, name, level))
    }

    /// Fails with 403 unless the caller may deploy anything.
    pub(super) fn require_all_projects(&self) -> Result<(), Failure> {
        self.require(Resource::Deploy, "", Level::Write)
    }
}
