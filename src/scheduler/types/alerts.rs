//! Alerts, and the commands for their webhooks. `controller::alerts` explains the whole.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What an alert is about, the most urgent first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Nothing can be written.
    QuorumLost,
    /// The next server that fails takes the quorum with it.
    QuorumAtRisk,
    /// The servers have different data, and none heals. This and [`Kind::DiskDamaged`] need servers that all know them.
    ReplicasDiffer,
    /// A host or its Engine doesn't answer.
    HostDown,
    /// Requests don't reach a linked datacenter. Links need servers that all know this kind.
    DatacenterDown,
    /// etcd's API refuses writes.
    EtcdFull,
    /// ZooKeeper's tree refuses writes.
    #[serde(rename = "zookeeper_full")]
    ZooKeeperFull,
    /// No copy of a service is its primary. `x-primary` needs servers that all know the kinds for primaries.
    NoPrimary,
    /// Several copies are.
    TwoPrimaries,
    /// The active host of a project is down, and its standby doesn't take over by itself. The kinds for standbys need
    /// servers that all know them.
    FailoverNeeded,
    /// A project has just failed over to its standby, and has lost its last writes.
    FailedOver,
    /// Visitors can't reach a host name of the ingress. This needs servers that all know it.
    SiteUnreachable,
    /// A service lacks copies that work.
    TooFewCopies,
    /// Another copy has just become the primary.
    PrimaryChanged,
    /// A host can't keep or send the data of a standby, or a conversion or a planned move has failed.
    StandbyFailed,
    /// No host could take a project with `x-standby` over.
    StandbyMissing,
    /// A standby is too far behind.
    StandbyLate,
    /// A container exits again and again.
    CrashLoop,
    /// The kernel has killed a process of a container.
    OutOfMemory,
    /// The last version of a project has failed, or the port of etcd or ZooKeeper waits for the upgrade of a server.
    UpdateFailed,
    /// A container has ended with an error, and is not started again.
    JobFailed,
    /// A server has found a damaged file.
    DiskDamaged,
    /// A file system is nearly full.
    DiskFull,
    /// Most of etcd's quota is used.
    EtcdNearlyFull,
    /// Most of the quota of ZooKeeper's tree is used.
    #[serde(rename = "zookeeper_nearly_full")]
    ZooKeeperNearlyFull,
    /// A certificate of the ingress is near its end.
    CertificateEnding,
    /// A backup, a pruning or a check has failed, or is late.
    BackupFailed,
    /// An administrator tests a webhook.
    #[default]
    Test,
}

impl Kind {
    /// Whether users are affected, or soon will be.
    pub fn is_critical(self) -> bool {
        self <= Self::TooFewCopies
    }

    /// Whether it is one of the kinds for standbys.
    pub fn is_of_standby(self) -> bool {
        matches!(
            self,
            Self::FailoverNeeded
                | Self::FailedOver
                | Self::StandbyFailed
                | Self::StandbyMissing
                | Self::StandbyLate
        )
    }
}

/// The name in JSON.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// What has a problem. A field that doesn't apply is empty. One subject has at most one open alert.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Subject {
    /// The kind of the problem.
    pub kind: Kind,
    /// The project.
    pub project: String,
    /// The service.
    pub service: String,
    /// The host.
    pub host: String,
    /// The folder of a disk, a damaged file, the host name of a site or a certificate, another datacenter,
    /// a new primary, the time of a failover, or the number of a version.
    pub name: String,
}

impl Subject {
    /// The whole cluster.
    pub fn of(kind: Kind) -> Self {
        Self { kind, ..Self::default() }
    }
}

/// A problem from its beginning to its end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Alert {
    /// A random text. The beginning and the end have the same one.
    pub id: String,
    /// What has the problem.
    #[serde(flatten)]
    pub subject: Subject,
    /// The problem at its beginning, in one line.
    pub text: String,
    /// When it was raised, in seconds since 1970.
    pub since: u64,
    /// When it was over.
    pub until: Option<u64>,
}

impl Alert {
    /// The same alert, which is over at `now`.
    #[must_use]
    pub fn ended(self, now: u64) -> Self {
        // The last leader's clock may have been ahead.
        Self { until: Some(now.max(self.since)), ..self }
    }
}

/// The form of the requests to a webhook.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Form {
    /// Portolan's own JSON.
    #[default]
    Json,
    /// An incoming webhook of Slack.
    Slack,
    /// A webhook of Discord.
    Discord,
    /// A topic of ntfy.
    Ntfy,
    /// Version 2 of the API of Prometheus's Alertmanager.
    Alertmanager,
}

/// The name in JSON.
impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A command for the webhooks. It has no `Debug`, because a URL is a secret.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertChange {
    /// Adds a webhook, unless it is there already.
    Add {
        /// Where the requests go.
        url: String,
        /// By default, the URL decides.
        form: Option<Form>,
        /// By default, that of the form.
        name: Option<String>,
    },
    /// Removes the webhook with this name.
    Remove(String),
    /// Sends a test to the webhook with this name, or to all.
    Test(Option<String>),
}

/// The webhooks and the open alerts. It has no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlertsView {
    /// The webhooks, by name.
    pub webhooks: Vec<WebhookView>,
    /// The open alerts, the most urgent first.
    pub alerts: Vec<Alert>,
    /// In an answer of the API, those for standbys are here. An older command line can't decode their kinds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub standby_alerts: Vec<Alert>,
}

impl AlertsView {
    /// The view as the API sends it.
    pub fn new(webhooks: Vec<WebhookView>, open: Vec<Alert>) -> Self {
        let (standby_alerts, alerts) =
            open.into_iter().partition(|alert| alert.subject.kind.is_of_standby());
        Self { webhooks, alerts, standby_alerts }
    }

    /// The view with all open alerts in [`Self::alerts`].
    #[must_use]
    pub fn merged(mut self) -> Self {
        self.alerts.append(&mut self.standby_alerts);
        self.alerts.sort_by_key(|alert| alert.subject.kind);
        self
    }
}

/// A webhook without its URL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WebhookView {
    /// Its name.
    pub name: String,
    /// The form of its requests.
    pub form: Form,
    /// The number of beginnings and ends of alerts that it has yet to get.
    pub waiting: usize,
    /// Why the last request has failed.
    pub failure: Option<String>,
}
