//! Removes the containers of this host's earlier life that its cluster has given up.
//!
//! That is certain only if a container belongs to a project that is deployed here, and its agent is no member any more. Any
//! other may be all that is left of a lost cluster, or belong to a second agent on this Engine. It stays, and `status` names it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use base::model::{Answer, Query, ReadOptions, Unavailable};
use base::telemetry::LastProblem;
use client::StoreError;
use fleet_types::images::KeptImages;
use fleet_types::{FormerContainer, keys};
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::sleep;

use super::link::{HostAgent, Observed};
use crate::runtime::{Runtime, RuntimeError};
use crate::store;

/// The pause between two rounds, for as long as there are former containers. `node rm` may come after the host has joined.
const PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
enum RemovalError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
}

/// What decides whether the cluster has given a container up.
struct Cluster {
    /// The log id of each project.
    log_ids: BTreeMap<String, String>,
    /// The ids of the nodes in the catalog; `None` if they were not read.
    nodes: Option<Vec<String>>,
}

impl Cluster {
    fn has_project_of(&self, former: &FormerContainer) -> bool {
        former.log_id.is_some() && former.log_id.as_ref() == self.log_ids.get(&former.project)
    }

    fn has_given_up(&self, former: &FormerContainer) -> bool {
        let is_removed = self.nodes.as_ref().is_some_and(|nodes| !nodes.contains(&former.node));
        former.is_orphaned_proxy || self.has_project_of(former) && is_removed
    }
}

impl HostAgent {
    pub(super) async fn remove_former_containers(
        &self,
        runtime: &impl Runtime,
        mut observed: watch::Receiver<Observed>,
    ) -> Infallible {
        let mut last_problem = LastProblem::default();
        loop {
            let found = observed.wait_for(has_former_containers).await;
            let host = found.ok().and_then(|observed| observed.host.clone());
            match self.remove_given_up(runtime, &host.unwrap_or_default().former_containers).await {
                Ok(()) => last_problem.clear(),
                Err(why) if last_problem.is_new(&why.to_string()) => {
                    tracing::warn!(%why, "cannot remove the containers of an earlier agent; trying again");
                }
                Err(_) => {}
            }
            sleep(PAUSE).await;
        }
    }

    async fn remove_given_up(
        &self,
        runtime: &impl Runtime,
        containers: &BTreeMap<String, FormerContainer>,
    ) -> Result<(), RemovalError> {
        let cluster = self.read_cluster(containers).await?;
        let given_up = containers.iter().filter(|(_, former)| cluster.has_given_up(former));
        let removals = given_up.map(|(name, former)| async move {
            runtime.remove_former(&former.id).await?;
            tracing::warn!(container = name, "removed a container of an earlier agent");
            Ok(())
        });
        join_all(removals).await.into_iter().collect()
    }

    async fn read_cluster(
        &self,
        containers: &BTreeMap<String, FormerContainer>,
    ) -> Result<Cluster, RemovalError> {
        let projects = store::records::<KeptImages>(&self.client, keys::IMAGES).list().await?;
        let log_ids =
            projects.into_iter().filter_map(|(name, stored)| Some((name, stored.value.log_id?)));
        let mut cluster = Cluster { log_ids: log_ids.collect(), nodes: None };

        // The catalog is large, and the containers of another cluster may stay for weeks.
        if containers.values().any(|former| cluster.has_project_of(former)) {
            let read = self.client.read(Query::Nodes, ReadOptions::default()).await?;
            if let Answer::Nodes(nodes) = &*read.answer {
                cluster.nodes = Some(nodes.iter().map(|node| node.id.clone()).collect());
            }
        }
        Ok(cluster)
    }
}

fn has_former_containers(observed: &Observed) -> bool {
    let host = observed.host.as_ref();
    host.is_some_and(|host| host.problem.is_none() && !host.former_containers.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_this_cluster_has_given_up_is_removed() {
        let log_ids = [("shop".to_owned(), "1".to_owned())].into();
        let cluster = Cluster { log_ids, nodes: Some(vec!["member".to_owned()]) };
        for (case, project, log_id, node, expected) in [
            ("a removed host", "shop", Some("1"), "removed", true),
            ("a second agent on this Engine", "shop", Some("1"), "member", false),
            ("a namesake in another cluster", "shop", Some("2"), "removed", false),
            ("an unknown project", "blog", Some("1"), "removed", false),
            ("a release without log ids", "blog", None, "removed", false),
            ("the proxy of another data folder", "", None, "", false),
        ] {
            let former = FormerContainer {
                project: project.to_owned(),
                log_id: log_id.map(str::to_owned),
                node: node.to_owned(),
                ..FormerContainer::default()
            };
            assert_eq!(cluster.has_given_up(&former), expected, "{case}");
        }

        let proxy = FormerContainer { is_orphaned_proxy: true, ..FormerContainer::default() };
        assert!(cluster.has_given_up(&proxy));
    }
}
