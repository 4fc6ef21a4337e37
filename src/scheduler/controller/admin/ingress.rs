//! Passes the commands of an administrator on to the ingress.

use base::time::wall_seconds;
use fleet_types::api::Change;
use fleet_types::ingress::{IngressChange, IngressView};
use fleet_types::{Project, State};
use ingress::Server;

use super::error::AdminError;
use super::handle::Admin;

impl Admin {
    /// The settings and the routes of the ingress.
    ///
    /// # Errors
    ///
    /// See [`Self::state`].
    pub async fn ingress(&self) -> Result<IngressView, AdminError> {
        let mut view = ingress::view(&self.state().await?, wall_seconds());
        view.settings.servers_are_entries.get_or_insert((self.is_new_cluster)());
        Ok(view)
    }

    /// Carries out a command for the ingress.
    ///
    /// # Errors
    ///
    /// See [`Server::change`].
    pub async fn change_ingress(&self, change: &IngressChange) -> Result<IngressView, AdminError> {
        self.for_ingress().change(&self.state().await?, change).await?;
        self.ingress().await
    }

    /// `up` prints what DNS has for the names of its project.
    pub(super) async fn check_dns(&self, state: &State, change: &Change, project: &Project) {
        if matches!(change, Change::Up(_)) {
            self.for_ingress().check_dns(state, project).await;
        }
    }

    pub(crate) fn for_ingress(&self) -> Server {
        let Self { client, name, is_new_cluster, cluster_id, .. } = self.clone();
        Server { client, name, is_new_cluster, cluster_id }
    }
}
