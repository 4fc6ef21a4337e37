//! The commands for backups, as the command line sends them, and their answers.

use serde::{Deserialize, Serialize};

use super::records::Target;
use super::restore::{RestorePlan, RestoreRequest};
use super::saved::Saved;

/// The body of `PUT /v1/internal/compose/backups`. A service is named `PROJECT/SERVICE`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupCommand {
    /// The answer is the address of the target, or none.
    ShowTarget,
    /// Sets the target. A new one gets a password, which is the answer.
    SetTarget(Target),
    /// The answer is a [`ServiceBackup`] for each service with data.
    Services,
    /// The answer is each [`Saved`] of a service, the oldest first, and why repositories can't be read.
    List(String),
    /// Backs up a service, a project or everything. The answer is the name of each job with its failure, or none.
    Now(Option<String>),
    /// Prunes all repositories, and reads all their data. The answer is the same.
    Check,
    /// Gives a service the data of the backup with this id. The answer is sentences on where earlier data is.
    Restore(String, String),
    /// Says what [`Self::Recover`] would do after the removal of these hosts.
    TryRecovery(Vec<String>),
    /// Restores the services of all hosts that have left the fleet. The answer is a list of [`Recovered`].
    Recover,
    /// Gives the present target, whose password this must have, another address and other credentials.
    MoveTarget(Target),
    /// Lets the only host of a restored cluster forget the others, and get the images and files.
    Rebuild,
    /// Announces a restore of the cluster's state from this target, and whether that is a drill.
    PrepareRestore(Target, bool),
    /// The answer is whether this cluster is a drill.
    IsDrill,
    /// The answer has sentences on what a drill does without.
    DrillNotes,
    /// Backs up the cluster's state. The answer is that of [`Self::Now`].
    SaveCluster,
    /// Calls the doubts about the last backup of a service harmless.
    Accept(String),
    /// Deletes the backup of a service with this id.
    Remove(String, String),
    /// Mends or replaces the damaged repositories. The answer is sentences on that, and then as for [`Self::Now`].
    Repair,
    /// Tests the last backup of a service, with this command if it has words. The answer is a sentence.
    Test(String, Vec<String>),
    /// The answer is a [`RestorePlan`].
    Plan(RestoreRequest),
    /// Carries a plan out, unless it is outdated. The answer is that of [`Self::Restore`].
    CarryOut(RestoreRequest, RestorePlan),
    /// Like [`Self::TryRecovery`], for these services and this backup.
    TryRecoveryOf(RestoreRequest),
    /// Like [`Self::Recover`], for these services and this backup.
    RecoverOnly(RestoreRequest),
    /// Copies the repositories that this host keeps to others. The answer is a [`Handover`] for each.
    HandOver(String),
}

/// A service with data, and its last backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceBackup {
    /// `PROJECT/SERVICE`.
    pub name: String,
    /// The seconds between two backups; `None` without `x-backup`.
    pub every: Option<u64>,
    /// The last backup.
    pub last: Option<Saved>,
    /// Why the last attempt has failed.
    pub failure: Option<String>,
    /// When a backup has last passed a test.
    pub tested: Option<u64>,
    /// What that test has shown; `None` if an earlier release has run it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test_depth: Option<super::records::TestDepth>,
    /// Why the last test has failed.
    pub test_failure: Option<String>,
}

/// What has become of a repository whose keeper is about to be removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Handover {
    /// The services with backups there.
    pub services: Vec<String>,
    /// The host that has got a copy.
    pub keeper: Option<String>,
    /// Why there is no copy, although the keeper and another host are up.
    pub failure: Option<String>,
}

/// What becomes of a service or a project whose host is gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recovered {
    /// The project.
    pub project: String,
    /// The service; `None` if this is about the project's home host.
    pub service: Option<String>,
    /// The new host.
    pub host: Option<String>,
    /// The time of the backup whose data it gets, in seconds since 1970.
    pub time: Option<u64>,
    /// Why it doesn't come back with its data.
    pub problem: Option<String>,
    /// Further sentences for the user.
    pub notes: Vec<String>,
}
