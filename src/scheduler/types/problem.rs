//! What can be wrong in the fleet, and the sentences in which `status` and the web interface report it.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use jiff::Timestamp;
use units::size;

use crate::diagnosis::{Fault, Placed};
use crate::ingress::{Reach, RecordState, RecordView};
use crate::limits::LOSS_STEP;
use crate::reasons::{Explanation, Hold, Sentence, Trouble};
use crate::sample::Disk;
use crate::standby::{Condition, moment};
use crate::volumes::Kind;

/// Maximum number of vanished hosts that a sentence names.
const HOSTS_MAX: usize = 10;

/// Something that is wrong in the fleet now.
///
/// Each `why` and `error` is a text of the planner or of a host, as their records have it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the sentence of each variant explains its fields")]
pub enum Problem {
    /// There are projects, but no controller.
    NoLeader,
    /// So many hosts are gone at once that the planner moves nothing.
    HostsVanished { hosts: Vec<String> },
    /// So many hosts are silent at once that the leader gives them up in steps.
    MovesSlowed { hosts: Vec<String>, a_step: usize },
    /// The controller has failed at something, such as the copy of an image.
    ControllerError { project: String, error: String },
    /// A host has failed at something that concerns no single container.
    HostError { project: String, host: String, error: String },
    /// No host fits a container.
    Unplaced { project: String, container: String, why: String },
    /// A container breaks a rule of its service, and can't move.
    Misplaced { project: String, container: String, why: Sentence },
    /// A container waits for its host.
    HostDown { project: String, container: String, host: String },
    /// A container waits for a host whose agent answers, and whose Engine doesn't.
    EngineDown { project: String, container: String, host: String, why: String },
    /// A container waits for its host, only because the volume of a plugin lacks `x-shared`.
    PluginHostDown { project: String, container: String, host: String, volume: String },
    /// A host could start a container, and doesn't.
    HeldBack { project: String, container: String, host: String, hold: Hold },
    /// A service has had no running container for long, and no other problem says why.
    ServiceDown { project: String, service: String, minutes: u64, hold: Option<Hold> },
    /// A user has paused a container.
    Paused { project: String, container: String, host: String },
    /// A read-only path was replaced under the mount of a container.
    PathReplaced { project: String, container: String, host: String, path: String },
    /// A copy has run for long without listening, while other copies of its service serve.
    NotListening { project: String, container: String, host: String },
    /// Services wait for the data on the home host of their project.
    HomeDown { project: String, host: String },
    /// The standby of a project is not ready.
    Standby { project: String, condition: Condition },
    /// A host has writes that a failover has lost. `more` is the number of volumes that are not named.
    LostWrites {
        project: String,
        host: String,
        as_of_ms: Option<u64>,
        volumes: Vec<String>,
        more: usize,
    },
    /// A container can't start, or doesn't work.
    Container {
        project: String,
        container: String,
        host: String,
        trouble: Trouble,
        is_out_of_memory: bool,
    },
    /// A service waits for a dependency or a new copy that has failed.
    Blocked { project: String, service: String, why: Sentence },
    /// A service with `x-autoscale` lacks measurements.
    Unmeasured { project: String, service: String, why: String },
    /// No copy passes the check of `x-primary`.
    NoPrimary { project: String, service: String },
    /// More than one copy passes it.
    TwoPrimaries { project: String, service: String, chosen: String, other: String },
    /// A job has missed its runs.
    JobStalled { project: String, service: String, why: String },
    /// A host doesn't forward a published port.
    PortClosed { project: String, service: String, host: String, why: String },
    /// A copy doesn't listen on the port of a route.
    RouteRefused { project: String, url: String, container: String, host: String, port: u16 },
    /// A file system with the data of Docker or of the agent has next to no room.
    DiskFull { host: String, disk: Disk },
    /// Containers of an earlier agent may run on a host. Each name comes with its id.
    FormerContainers { host: String, containers: BTreeMap<String, String> },
    /// Containers are stopped for a move, a backup or a restore.
    VolumesHeld { volumes: String, kind: Kind },
    /// Another host than that of a volume has one with the same name, which no service uses.
    VolumeTwin { project: String, volume: String, host: String, twin_host: String },
    /// A host has content of an anonymous volume whose replica went on without it.
    LeftBehind { project: String, volume: String, host: String },
    /// Two copies with data of their own are on one host. `volumes` are those of the second one.
    CopiesTogether { project: String, containers: [String; 2], host: String, volumes: Vec<String> },
    /// Services that are probably members of one cluster share a host.
    PeersTogether { project: String, why: String },
    /// A job for backups has failed, or else is late.
    Backup { job: String, failure: Option<String> },
    /// The last backup of a service is doubtful or gone.
    BackupWarning { job: String, warning: String },
    /// A webhook doesn't accept alerts.
    Webhook { name: String, why: String },
    /// Something is wrong with a route.
    Ingress(IngressProblem),
}

/// Something that is wrong with an entry host, a host name or its certificate. Times are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the sentence of each variant explains its fields")]
pub enum IngressProblem {
    /// An entry host has no lease.
    EntryDown { host: String },
    /// An entry host reports that it can't serve.
    EntryFails { host: String, why: String },
    /// An entry host is still preparing a route.
    EntryStarts { host: String },
    /// An entry host runs a release without the options that it should carry out.
    EntryOutdated { host: String },
    /// An entry host can't pull the new default of Caddy's image, so the cluster keeps the old one.
    OldImage { host: String, old: String, new: String, why: String },
    /// A server runs such a release.
    ServersOutdated,
    /// No host serves a name.
    NoEntry { name: String },
    /// All entry hosts of a name are down, or can't serve.
    Unserved { name: String },
    /// All copies of a route's service should run, and have exited.
    NoCopy { url: String, service: String },
    /// A former entry host serves a name, because DNS may still lead to it.
    Leaving { name: String, host: String, records: String },
    /// The address records of a name are not as the leader wants them.
    Records { name: String, why: String },
    /// An entry host serves a name, but no test reaches the site at one of its addresses.
    Unreached { name: String, host: String, address: IpAddr, reach: Reach, is_in_dns: bool },
    /// A record that the leader has made leads to an address that no host has any more.
    Dangling(RecordView),
    /// The service of `forward_auth` is not deployed.
    NoLoginService { url: String, service: String },
    /// Two services claim one route.
    Duplicate { url: String, project: String, service: String },
    /// The probe of a name has found something wrong.
    Probe { finding: String },
    /// A certificate is near its end, or past it.
    CertificateEnds { name: String, at: u64, has_ended: bool, is_own: bool },
    /// The authority has refused an order.
    OrderFailed { name: String, next_at: u64, error: String },
    /// An order waits for the authority's limits.
    OrderWaits { name: String },
}

impl Problem {
    /// The fault of a container as a problem of the fleet.
    pub fn of(placed: &Placed<'_>, fault: Fault<'_>) -> Self {
        let project = placed.project.to_owned();
        let container = placed.name.to_owned();
        let host = placed.host.to_owned();
        match fault {
            Fault::HostDown { .. } => match placed.host_problem {
                Some(why) => Self::EngineDown { project, container, host, why: why.to_owned() },
                None => Self::HostDown { project, container, host },
            },
            Fault::HeldBack(hold) => {
                Self::HeldBack { project, container, host, hold: hold.clone() }
            }
            Fault::Paused => Self::Paused { project, container, host },
            Fault::Trouble(trouble) => {
                let is_out_of_memory = placed.report.is_out_of_memory;
                Self::Container { project, container, host, trouble, is_out_of_memory }
            }
        }
    }

    /// The project whose page has the details.
    pub fn project(&self) -> Option<&str> {
        match self {
            Self::ControllerError { project, .. }
            | Self::HostError { project, .. }
            | Self::Unplaced { project, .. }
            | Self::Misplaced { project, .. }
            | Self::HostDown { project, .. }
            | Self::EngineDown { project, .. }
            | Self::PluginHostDown { project, .. }
            | Self::HeldBack { project, .. }
            | Self::ServiceDown { project, .. }
            | Self::Paused { project, .. }
            | Self::PathReplaced { project, .. }
            | Self::NotListening { project, .. }
            | Self::HomeDown { project, .. }
            | Self::Standby { project, .. }
            | Self::LostWrites { project, .. }
            | Self::Container { project, .. }
            | Self::Blocked { project, .. }
            | Self::Unmeasured { project, .. }
            | Self::NoPrimary { project, .. }
            | Self::TwoPrimaries { project, .. }
            | Self::JobStalled { project, .. }
            | Self::VolumeTwin { project, .. }
            | Self::LeftBehind { project, .. }
            | Self::CopiesTogether { project, .. }
            | Self::PeersTogether { project, .. }
            | Self::RouteRefused { project, .. }
            | Self::PortClosed { project, .. } => Some(project),
            Self::NoLeader
            | Self::HostsVanished { .. }
            | Self::MovesSlowed { .. }
            | Self::DiskFull { .. }
            | Self::FormerContainers { .. }
            | Self::VolumesHeld { .. }
            | Self::Backup { .. }
            | Self::BackupWarning { .. }
            | Self::Webhook { .. }
            | Self::Ingress(_) => None,
        }
    }

    /// Whether nothing fails yet.
    pub fn is_warning(&self) -> bool {
        match self {
            Self::BackupWarning { .. }
            | Self::CopiesTogether { .. }
            | Self::PeersTogether { .. }
            | Self::LostWrites { .. }
            | Self::LeftBehind { .. }
            | Self::FormerContainers { .. }
            | Self::Ingress(IngressProblem::Leaving { .. } | IngressProblem::OldImage { .. }) => {
                true
            }
            Self::Standby { condition, .. } => condition.is_warning(),
            _ => false,
        }
    }

    /// The container that fails, if this is the problem of one.
    pub fn failing_container(&self) -> Option<&str> {
        match self {
            Self::HostDown { container, .. }
            | Self::EngineDown { container, .. }
            | Self::PluginHostDown { container, .. }
            | Self::HeldBack { container, .. }
            | Self::Container { container, .. } => Some(container),
            _ => None,
        }
    }
}

impl Explanation for Problem {
    fn quoted_error(&self) -> Option<&str> {
        match self {
            Self::Container { trouble, .. } => trouble.quoted_error(),
            Self::Misplaced { why, .. } | Self::Blocked { why, .. } => why.quoted_error(),
            _ => None,
        }
    }
}

impl fmt::Display for Problem {
    #[expect(clippy::too_many_lines, reason = "it has the sentence of each problem")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader => {
                f.write_str("no server leads the scheduler; the servers' logs say why")
            }
            Self::HostsVanished { hosts } => write!(
                f,
                "{} hosts have vanished together, so no container moves: {}. If a host is gone for \
                 long, \"portolan node drain HOST\" moves its containers",
                hosts.len(),
                hosts[..hosts.len().min(HOSTS_MAX)].join(", ")
            ),
            Self::MovesSlowed { hosts, a_step } => write!(
                f,
                "{} hosts are silent at once, so containers move slowly, from {a_step} of them every {} s: {}. \
                 If a host is gone for long, \"portolan node drain HOST\" moves its containers at once",
                hosts.len(),
                LOSS_STEP.as_secs(),
                hosts[..hosts.len().min(HOSTS_MAX)].join(", ")
            ),
            Self::ControllerError { error, .. } => f.write_str(error),
            Self::HostError { project, host, error } => write!(f, "{project} on {host}: {error}"),
            Self::Unplaced { container, why, .. } => write!(f, "{container} has no place: {why}"),
            Self::Misplaced { container, why, .. } => write!(f, "{container} is misplaced: {why}"),
            Self::PluginHostDown { container, host, volume, .. } => write!(
                f,
                "{container} waits for its host {host}; if all hosts reach the storage of volume {volume}, \
                 \"x-shared: true\" on that volume lets it fail over; before you add that now, make sure \
                 that {host} is really off, or two containers write to the volume"
            ),
            Self::HostDown { container, host, .. } => {
                write!(f, "{container} waits for its host {host}")
            }
            Self::EngineDown { container, host, why, .. } => write!(
                f,
                "{container} waits for its host {host}, which can't run containers: {why}; see the agent's log there"
            ),
            Self::HeldBack { container, host, hold, .. } => {
                write!(f, "{container} on {host} {hold}")
            }
            Self::ServiceDown { project, service, minutes, hold } => {
                write!(f, "{service} of {project} has been down for {minutes} minutes")?;
                match hold {
                    Some(hold) => write!(f, ": it {hold}"),
                    None => write!(
                        f,
                        "; \"portolan compose -p {project} ps -a\" says what it waits for"
                    ),
                }
            }
            Self::Paused { container, host, .. } => {
                write!(
                    f,
                    "{container} on {host} is paused; \"portolan compose unpause\" continues it"
                )
            }
            Self::PathReplaced { container, host, path, .. } => write!(
                f,
                "{container} on {host} still has the old {path}, which was replaced; \
                 \"portolan compose up\" or \"restart\" gives it the new one"
            ),
            Self::NotListening { container, host, .. } => write!(
                f,
                "{container} on {host} doesn't listen, so only the other replicas get requests; \
                 \"portolan compose logs\" may say why"
            ),
            Self::HomeDown { project, host } => write!(
                f,
                "{host}, the home host of {project}, is down. If it is gone for good, \
                 \"portolan compose -p {project} home HOST\" gives the project another one. With x-backup, \
                 run \"portolan node rm --restore {host}\" instead"
            ),
            Self::Standby { project, condition } => {
                write!(f, "the standby of {project} {condition}")
            }
            Self::LostWrites { project, host, as_of_ms, volumes, more } => {
                let snapshot = as_of_ms.map_or("its standby's snapshot".to_owned(), moment);
                let more = if *more > 0 { format!(" and {more} more") } else { String::new() };
                write!(
                    f,
                    "a failover of {project} has lost the writes after {snapshot}. {host} keeps them as old data: \
                     {}{more}. \"portolan volume backup\" exports such a volume, and \"portolan volume rm\" deletes it",
                    volumes.join(", ")
                )
            }
            Self::Container { container, host, trouble, is_out_of_memory, .. } => {
                let is_cause = *is_out_of_memory && *trouble == Trouble::Restarting;
                let cause = if is_cause { ": it runs out of memory" } else { "" };
                write!(f, "{container} on {host} {trouble}{cause}")
            }
            Self::Blocked { project, service, why } => {
                write!(f, "{service} of {project} can't go on: {why}")
            }
            Self::Unmeasured { project, service, why } => {
                write!(f, "{service} of {project} can't scale by its load: {why}")
            }
            Self::NoPrimary { project, service } => write!(
                f,
                "{service} of {project} has no primary: no replica passes the check of x-primary"
            ),
            Self::TwoPrimaries { project, service, chosen, other } => write!(
                f,
                "{service} of {project} has two primaries, {other} and {chosen}; {chosen} has taken over \
                 last, and gets the connections"
            ),
            Self::JobStalled { project, service, why } => {
                write!(f, "{service} of {project} has had {why}")
            }
            Self::PortClosed { project, service, host, why } => {
                write!(f, "{service} of {project} is not published on {host}: {why}")
            }
            Self::RouteRefused { url, container, host, port, .. } => {
                write!(
                    f,
                    "{url} doesn't answer: {container} on {host} doesn't listen on port {port}"
                )
            }
            Self::DiskFull { host, disk } => {
                let path = &disk.path;
                let percent = disk.percent();
                let left = size::mebibytes(disk.free);
                write!(f, "the disk with {path} on {host} is {percent} % full, and has {left} left")
            }
            Self::FormerContainers { host, containers } => write!(
                f,
                "{host} has containers of an earlier agent, which this cluster doesn't manage: {}. On {host}, \
                 \"docker rm -f {}\" removes them, and keeps their volumes",
                Vec::from_iter(containers.keys().cloned()).join(", "),
                Vec::from_iter(containers.values().cloned()).join(" ")
            ),
            Self::VolumesHeld { volumes, kind } => {
                write!(f, "the users of volume {volumes} are stopped for its {kind}")
            }
            Self::CopiesTogether { containers: [one, other], host, volumes, .. } => write!(
                f,
                "{one} and {other} both have their data on {host}, and fail together; \
                 \"portolan volume move {} HOST\" takes one to another host",
                volumes.join(" ")
            ),
            Self::PeersTogether { project, why } => write!(f, "in {project}, {why}"),
            Self::LeftBehind { volume, host, .. } => write!(
                f,
                "{host} has content of an anonymous volume whose replica has gone on without it; \
                 \"portolan volume backup {volume} FILE\" exports it, and \"portolan volume rm {volume}\" deletes it"
            ),
            Self::VolumeTwin { volume, host, twin_host, .. } => write!(
                f,
                "the data of volume {volume} is on {host}, but {twin_host} has another volume with \
                 that name, which may be empty. A script on {twin_host} gets that one; \
                 \"portolan volume rm --host {twin_host} {volume}\" deletes it"
            ),
            Self::BackupWarning { job, warning } => write!(f, "{job} {warning}"),
            Self::Backup { job, failure: Some(why) } => write!(f, "{job} has failed: {why}"),
            Self::Backup { job, failure: None } => write!(f, "{job} is late"),
            Self::Webhook { name, why } => write!(f, "the webhook {name} gets no alerts: {why}"),
            Self::Ingress(problem) => problem.fmt(f),
        }
    }
}

impl fmt::Display for IngressProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EntryDown { host } => write!(f, "the entry host {host} is down, or its agent is"),
            Self::EntryFails { host, why } => write!(f, "the entry host {host} {why}"),
            Self::EntryStarts { host } => write!(f, "the entry host {host} doesn't serve it yet"),
            Self::EntryOutdated { host } => write!(
                f,
                "the entry host {host} runs a release without these options of routes or trusted proxies; upgrade it"
            ),
            Self::OldImage { host, old, new, why } => write!(
                f,
                "the ingress keeps {old}, because the entry host {host} can't pull {new}: {why}. Pull or load it there, or keep the old one with \"portolan ingress set --image {old}\""
            ),
            Self::ServersOutdated => f.write_str(
                "these options of the ingress need a later release on all servers; finish the upgrade first",
            ),
            Self::NoEntry { name } => write!(
                f,
                "{name} has no entry host; choose one with \"portolan node label HOST ingress=yes\""
            ),
            Self::Unserved { name } => {
                write!(f, "visitors can't reach {name}: none of its entry hosts serves it")
            }
            Self::NoCopy { url, service } => {
                write!(f, "visitors can't reach {url}: all replicas of {service} have exited; \"compose up\" starts them")
            }
            Self::Leaving { name, host, records } => write!(
                f,
                "{host} is no entry host any more, and serves {name} until DNS has left it. DNS needs \
                 {records}. Behind a CDN, run \"portolan ingress release {host}\" after the change"
            ),
            Self::Records { name, why } => write!(f, "the DNS records of {name} can't be kept: {why}"),
            Self::Unreached { name, host, address, reach, is_in_dns } => {
                let fate = if *is_in_dns { "stays in DNS because no other address works" } else { "is left out of DNS" };
                write!(
                    f,
                    "the address {address} of {host} {fate}, as for {name}: {reach}. Open ports 80 and 443, or correct the label \
                     ingress.address. If visitors do reach it, run \"portolan ingress set --probes off\""
                )
            }
            Self::Dangling(RecordView { name, address, state, .. }) => {
                write!(f, "the DNS record of {name} leads to {address}, which no host of this cluster has any more")?;
                match state {
                    RecordState::InUse => f.write_str("; it is replaced once the site works at an entry host"),
                    RecordState::NoRoute => write!(f, "; unless another cluster serves the name there, \"portolan ingress dns prune {name}\" deletes it"),
                    RecordState::Unmanaged => {
                        write!(f, "; delete it at your DNS provider, and then run \"portolan ingress dns prune {name}\"")
                    }
                }
            }
            Self::NoLoginService { url, service } => write!(
                f,
                "{url} admits nobody: its login service {service} is not deployed, or is in no network of its own project"
            ),
            Self::Duplicate { url, project, service } => {
                write!(f, "{url} doesn't lead to {service} of {project}: another service has it")
            }
            Self::Probe { finding } => f.write_str(finding),
            Self::CertificateEnds { name, at, has_ended, is_own } => {
                let verb = if *has_ended { "has ended" } else { "ends" };
                let cure = if *is_own { "; run \"compose up\" with a new one" } else { "" };
                write!(f, "the certificate of {name} {verb} at {}{cure}", date(*at))
            }
            Self::OrderFailed { name, next_at, error } => {
                let next = date(*next_at);
                write!(f, "the order for {name} has failed, and is repeated at {next}: {error}")
            }
            Self::OrderWaits { name } => {
                write!(f, "the order for {name} waits, to stay below the authority's limits")
            }
        }
    }
}

/// A time in seconds since 1970, as sentences have it.
pub fn date(seconds: u64) -> String {
    let time = Timestamp::from_second(i64::try_from(seconds).unwrap_or_default());
    time.unwrap_or_default().strftime("%Y-%m-%d %H:%M UTC").to_string()
}
