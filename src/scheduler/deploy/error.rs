//! The failures that this crate finds itself, and their sentences.

/// Why a change was not sent, or can't be followed. A deployment that the fleet fails to carry out is no error,
/// but an [`Outcome`](fleet_types::outcome::Outcome).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the sentence of each variant explains it")]
pub enum DeployError {
    #[error("no such service: {service}")]
    NoSuchService { service: String },
    #[error(
        "{service} has x-autoscale, so \"up\" keeps its replicas; \"compose scale\" sets them for a while"
    )]
    ScalesItself { service: String },
    #[error(
        "{service} would run on the volumes of {orphan}, which the files no longer have, and two servers ruin one \
         folder. With --remove-orphans, {orphan} stops first"
    )]
    SharesCopyVolumes { service: String, orphan: String },
    #[error(
        "No host can run containers. Each needs a running Docker Engine, and an agent with \
         --docker; \"portolan status\" there shows what is wrong"
    )]
    NoHost,
    #[error("x-backup needs a later release on all servers; finish the upgrade first")]
    BackupsUnknown,
    #[error("x-standby needs a later release on all servers; finish the upgrade first")]
    StandbyUnknown,
    #[error("x-shared needs a later release on all servers; finish the upgrade first")]
    SharedUnknown,
    #[error("{key} needs a later release on all servers; finish the upgrade first")]
    KeyUnknown { key: &'static str },
    #[error("Secrets need a later release on all servers; finish the upgrade first")]
    SecretsUnknown,
    #[error(
        "The project {project} is not deployed. \"portolan compose up\" deploys it, and \
         \"portolan compose ls\" lists the projects"
    )]
    NotDeployed { project: String },
    #[error(
        "Docker Compose runs a project {project} on {} and on {}. Run this command on the host whose \
         data counts, or choose another name with -p",
        printable(one),
        printable(other)
    )]
    TwoFormerHosts { project: String, one: String, other: String },
    #[error(
        "The containers or volumes of the project {project} have changed on {}, and that host has not reported it yet. \
         Run this command again",
        printable(host)
    )]
    ReportLate { project: String, host: String },
    #[error(
        "The project {project} was deployed from {}, and seems to be another application whose folder has the same \
         name. Nothing has changed. To keep the two apart, give this one its own \"name:\" in its Compose file. If it \
         is the same application, write \"name: {project}\" there, or add \"-p {project}\"",
        printable(place)
    )]
    OtherApplication { project: String, place: String },
    #[error(
        "The project {project} was deployed from {}, and this host has a second installation of it under Docker Compose. Nothing has \
         changed. Give this one another name. If its containers are only left over, run \"docker rm {}\"",
        printable(place),
        printable(containers)
    )]
    SecondInstallation { project: String, place: String, containers: String },
    #[error(
        "the file of the secret {0} was written after its deployment, and only \"portolan compose up -d\" gives it to the containers"
    )]
    ChangedSecret(String),
    #[error("Docker Compose runs the project {project}. Name no service, to take all of it over")]
    PartialTakeOver { project: String },
    #[error(
        "Docker Compose runs {service} as {name} on {place}. To take it over, first give it \
         the name that the file means, as in \"docker rename {name} {expected}\"",
        name = printable(container),
        place = printable(host)
    )]
    MisnamedContainer { service: String, container: String, host: String, expected: String },
    #[error(
        "{service} needs the home host, but the machine that was {home} has left the fleet. Restore the \
         project's files on {server}, and run \"portolan compose home {server}\" there; another host will \
         do as well"
    )]
    HomeLost { service: String, home: String, server: String },
    #[error(
        "The project has had data in {}, but the machine that was {home} has left the fleet. Restore the data \
         on {server}, and run \"portolan compose home {server}\"; another host will do as well",
        printable(paths)
    )]
    DataHomeLost { paths: String, home: String, server: String },
    #[error("{name} can't be sent to {}: {why}", printable(host))]
    FilesNotSent { name: String, host: String, why: String },
    #[error(
        "The project's data is on its home host {}, and can't be reached: {why}",
        printable(host)
    )]
    DataUnreachable { host: String, why: String },
    #[error(
        "The project has had data in its folder on {host}, and this command can't find it there. Run it on \
         {host}, in that folder. After \"compose down\", it would start anew with the files of this machine",
        host = printable(host)
    )]
    DataNotFound { host: String },
    #[error(
        "A container has changed {name} on {}, and the file is only there: {cure}",
        printable(host)
    )]
    ChangedElsewhere { name: String, host: String, cure: &'static str },
    #[error(
        "{name} has changed in more than one place, and all are kept: {} and {}. Put the content that counts \
         into the first, delete the others, and run this again",
        printable(home),
        printable(others)
    )]
    ChangedTwice { name: String, home: String, others: String },
    #[error("{service} doesn't stop, so its file can't be brought home; \"compose ps\" shows why")]
    NotStopped { service: String },
    #[error("Nothing has changed. --yes takes the project over, and -p chooses another name")]
    TakeOverDeclined,
    #[error(
        "The change is stored, but no server plans it; \"portolan status\" shows what is wrong"
    )]
    NotPlanned,
    #[error("The change is stored, but its progress can't be read")]
    ProgressUnreadable,
    #[error("Another command has removed the project")]
    Removed,
}

/// Text from a host, without the control characters that could change a screen.
fn printable(text: &str) -> String {
    text.chars().filter(|sign| !sign.is_control()).collect()
}
