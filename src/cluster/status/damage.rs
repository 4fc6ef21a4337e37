//! The damage that the servers have found in their data.
//!
//! `status` warns while a server repairs a file, and then shows a note for 24 hours. Both name the host and the file.

use base::model::{DataFinding, DataFindings};

use super::cause::Cause;
use super::problems::{Problem, Urgency};
use super::report::{Report, Source};
use super::servers::ServerProblem;

/// Asks any server. An agent of an earlier release knows nothing.
///
/// Servers that give no answer are left out. The leader reports those that are silent or lack entries.
pub(super) async fn read<S: Source>(api: &S) -> Result<Vec<DataFinding>, ServerProblem> {
    match api.json::<DataFindings>("internal/damage", &[]).await {
        Ok(findings) => Ok(findings.found),
        Err(error) if matches!(S::status_of(&error), Some(403 | 404)) => Ok(Vec::new()),
        Err(error) => Err(ServerProblem::Unreadable { why: format!("{error:#}") }),
    }
}

impl Report {
    pub(crate) fn problems_of_data(&self) -> Vec<Problem> {
        let problem = |finding: &DataFinding| Problem {
            urgency: if finding.needs_operator() { Urgency::Critical } else { Urgency::Warning },
            cause: Cause::Data(finding.clone()),
        };
        match &self.damage {
            Ok(found) => found.iter().filter(|finding| !finding.is_healed()).map(problem).collect(),
            // Another problem says why no server answers.
            Err(_) if self.leader.is_empty() || self.conditions.is_err() => Vec::new(),
            Err(why) => {
                vec![Problem { urgency: Urgency::Warning, cause: Cause::Server(why.clone()) }]
            }
        }
    }

    /// A sentence on each file that a server has healed lately. The cluster lacks nothing, so these are no problems.
    pub fn healings(&self) -> Vec<String> {
        let healed = self.damage.iter().flatten().filter(|finding| finding.is_healed());
        healed.map(|finding| format!("Note: {finding}")).collect()
    }
}
