//! Reads what hosts and containers use.

use std::collections::BTreeMap;

use fleet_types::Sample;
use fleet_types::api::UseView;

use super::error::AdminError;
use super::handle::Admin;
use crate::sample_feed::decode;

impl Admin {
    /// The latest sample of each host. One that is older than a few intervals is missing.
    ///
    /// # Errors
    ///
    /// If no leader answers.
    pub async fn samples(&self) -> Result<BTreeMap<String, Sample>, AdminError> {
        Ok(self.usage(|_| true).await?.samples)
    }

    /// The latest samples with the reasons for what is missing, and only with the projects that are `wanted`.
    ///
    /// # Errors
    ///
    /// See [`Self::samples`].
    pub async fn usage(&self, wanted: impl Fn(&str) -> bool) -> Result<UseView, AdminError> {
        let mut view = UseView::default();
        for post in self.client.posts(0).await?.posts {
            match decode(&post) {
                Some((Ok(mut sample), _)) => {
                    sample.containers.retain(|project, _| wanted(project));
                    view.problems
                        .extend(sample.problem.clone().map(|why| (post.host.clone(), why)));
                    view.samples.insert(post.host, sample);
                }
                Some((Err(problem), _)) => drop(view.problems.insert(post.host, problem)),
                None => {}
            }
        }
        Ok(view)
    }
}
