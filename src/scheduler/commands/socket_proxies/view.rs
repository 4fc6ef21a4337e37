//! The services of all projects with their templates, as a deployment leaves them.

use fleet_types::State;
use fleet_types::template::Template;
use fleet_types::{Goal, Project, Service};
use record::{Raw, Record as _};

/// A deployment, and the records to which it is applied.
pub(super) struct View<'a> {
    pub(super) state: &'a State,
    pub(super) project: &'a str,
    pub(super) after: &'a Project,
    /// Finds a blob by its project and its id.
    pub(super) blob: &'a dyn Fn(&str, &str) -> Option<&'a Raw>,
}

/// A service of any project.
#[derive(Clone, Copy)]
pub(super) struct Member<'a> {
    pub(super) project: &'a str,
    pub(super) name: &'a str,
    pub(super) service: &'a Service,
}

impl<'a> View<'a> {
    pub(super) fn template(&self, project: &str, service: &Service) -> Option<Template> {
        Template::decode(&(self.blob)(project, &service.template)?.0).ok()
    }

    /// The services that are meant to run, those of the deployed project first.
    pub(super) fn members(&self) -> Vec<Member<'a>> {
        let stored = self.state.projects.iter().map(|(name, record)| (name.as_str(), record));
        let others = stored.filter(|(name, record)| *name != self.project && !record.is_ending);

        let mut members = Vec::new();
        for (project, record) in [(self.project, self.after)].into_iter().chain(others) {
            for (name, service) in &record.services {
                if service.goal == Goal::Running && service.one_off_of.is_none() {
                    members.push(Member { project, name, service });
                }
            }
        }
        members
    }

    /// The name of a service for the sender of the deployment.
    pub(super) fn title(&self, member: Member<'_>) -> String {
        if member.project == self.project {
            member.name.to_owned()
        } else {
            format!("{} of project {}", member.name, member.project)
        }
    }
}
