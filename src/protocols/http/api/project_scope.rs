//! What the routes for Compose projects need to know of a token for single projects.

use acl::{Level, Resource};
use fleet_types::confinement::{Access, Scope};
use fleet_types::mask::Mask;
use serde::Serialize;
use serde_json::Value;

use super::call::{Call, Outcome};
use super::compose::admin;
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

    /// Answers with a view of one project, or with `None` of all the caller's. A token gets it without the secrets of
    /// those that it only reads.
    pub(super) async fn project_json(
        &self,
        project: Option<&str>,
        view: &(impl Serialize + Sync),
    ) -> Outcome {
        Ok(match self.mask(project).await? {
            Some(mask) => self.json(&shown(view, Some(&mask))?),
            None => self.json(view),
        })
    }

    /// What hides those secrets; `None` if the caller may see all.
    pub(super) async fn mask(&self, project: Option<&str>) -> Result<Option<Mask>, Failure> {
        let scope = self.scope().unwrap_or_default();
        let only_read = scope.only_read().filter(|name| project.is_none_or(|own| own == *name));
        let only_read: Vec<_> = only_read.collect();
        if only_read.is_empty() {
            return Ok(None);
        }
        Ok(Some(Box::pin(admin(self)?.mask(&only_read)).await?))
    }

    /// Fails with 403 unless the caller may deploy anything.
    pub(super) fn require_all_projects(&self) -> Result<(), Failure> {
        self.require(Resource::Deploy, "", Level::Write)
    }
}

/// A view as the caller with this mask sees it.
pub(super) fn shown(view: &impl Serialize, mask: Option<&Mask>) -> Result<Value, Failure> {
    let mut view = serde_json::to_value(view)
        .map_err(|_error| Failure::internal("The answer can't be encoded"))?;
    if let Some(mask) = mask {
        mask.view(&mut view);
    }
    Ok(view)
}
