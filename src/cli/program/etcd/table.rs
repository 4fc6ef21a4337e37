//! The flags of etcd 3.4 to 3.7, and what becomes of each. The parser, the help and the docs use this table.

use Kind::{Bool, Choice, Ignored, Number, Signed, Text, Time, Urls};
use Treatment::{Honoured, Needless, Refused};

pub(super) const USAGE: &str = "Usage: portolan etcd [flags]
       portolan etcd --config-file FILE
       portolan etcd import FILE
       portolan etcd snapshot DATA_DIR FILE
       portolan etcd --help";

/// A flag. `experimental-` may stand before its name, because etcd 3.6 has dropped that from many.
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) default: &'static str,
    pub(super) treatment: Treatment,
    /// What it does, or why it is refused or needless.
    pub(super) about: &'static str,
}

/// The values that a flag takes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Bool,
    Choice(&'static [&'static str]),
    /// Anything after `=`, or nothing.
    Ignored,
    Number,
    Signed,
    Text,
    Time,
    Urls,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Treatment {
    Honoured,
    /// Any value but the default stops the start.
    Refused,
    /// It is accepted, and the log says that it has no effect.
    Needless,
}

const NO_DISCOVERY: &str = "Name the members with `--initial-cluster`.";
const BBOLT: &str = "There is no bbolt file, and nothing to defragment.";
const OLD_FILES: &str = "Old logs and snapshots are removed when no member needs them.";
const COMPACTION: &str = "A compaction always runs in small steps.";
const LEASES: &str = "The deadlines of leases are always replicated.";
const URGENT: &str = "etcd has them only as gates. The renewal and the expiry of a lease always pass waiting writes.";
const RAFT: &str = "Raft always uses pre-votes, and its times follow from the election timeout.";
const PINGS: &str = "A client may ping as often as it likes.";
const ADDRESSES: &str = "Every port has `SO_REUSEADDR`.";
const GATEWAY: &str = "The JSON gateway opens no connection to its own server.";
const GO: &str = "They are about etcd's Go code.";
const TUNING: &str = "They only tune something that is refused.";
const IGNORED: &str = "etcd ignores them too.";

#[rustfmt::skip]
pub(super) const FLAGS: &[Flag] = &[
    honoured("name", Text, "default", "The name of this member."),
    honoured("data-dir", Text, "", "The data folder. The default is `NAME.etcd`."),
    honoured("wal-dir", Text, "", "Another folder for the log."),
    honoured("config-file", Text, "", "A YAML file that replaces all other flags and variables."),
    honoured("version", Bool, "", "Prints the versions and exits."),
    honoured("listen-client-urls", Urls, "http://localhost:2379", "Where clients are served."),
    honoured("listen-client-http-urls", Urls, "", "Where HTTP is served. The other client URLs then serve only gRPC."),
    honoured("listen-metrics-urls", Urls, "", "More URLs for metrics and health."),
    honoured("listen-peer-urls", Urls, "http://localhost:2380", "Where other members are served."),
    honoured("advertise-client-urls", Urls, "http://localhost:2379", "The client URLs in the list of members."),
    honoured("initial-advertise-peer-urls", Urls, "http://localhost:2380", "The peer URLs of a new member."),
    honoured("initial-cluster", Text, "", "All members as `NAME=URL,...`, for the first start."),
    honoured("initial-cluster-state", Choice(&["new", "existing"]), "new", "Whether a new member forms a cluster or joins one."),
    honoured("initial-cluster-token", Text, "etcd-cluster", "Gives a new cluster other ids."),
    honoured("force-new-cluster", Bool, "", "Makes this member the only one, with its data."),
    honoured("strict-reconfig-check", Bool, "true", "Adds members only while all voters answer."),
    honoured("max-learners", Number, "1", "Maximum number of learners."),
    honoured("heartbeat-interval", Number, "100", "Milliseconds between heartbeats. Less than 10 counts as 10."),
    honoured("election-timeout", Number, "1000", "Milliseconds without a leader before an election. Less than 300 counts as 300."),
    honoured("snapshot-count", Number, "16384", "Minimum number of entries between two snapshots of Raft."),
    honoured("snapshot-catchup-entries", Number, "10000", "Entries that stay in the log for slow members."),
    honoured("unsafe-no-fsync", Bool, "", "Never syncs the log, so a loss of power loses writes."),
    honoured("initial-corrupt-check", Bool, "", "Compares the data with that of other members at the start."),
    honoured("corrupt-check-time", Time, "0s", "How often the leader compares the data of all members. 0 means never."),
    honoured("compact-hash-check-enabled", Bool, "", "Lets the leader compare it after each compaction."),
    honoured("compact-hash-check-time", Time, "1m", "How often the leader looks for a new compaction."),
    honoured("quota-backend-bytes", Signed, "0", "The quota for keys and history. 0 means 2 GiB, and less means none."),
    honoured("auto-compaction-mode", Choice(&["periodic", "revision"]), "periodic", "Whether the retention is a time or a number of revisions."),
    honoured("auto-compaction-retention", Text, "0", "How much history stays. A time without a unit is in hours, and 0 keeps all."),
    honoured("max-request-bytes", Number, "1572864", "Maximum size of a write. More than 64 MiB is refused."),
    honoured("max-txn-ops", Number, "128", "Maximum number of operations in a transaction."),
    honoured("max-concurrent-streams", Number, "", "Maximum number of streams of one connection."),
    honoured("watch-progress-notify-interval", Time, "10m", "How often an idle watch reports its revision."),
    honoured("grpc-keepalive-interval", Time, "2h", "How often an idle client gets a ping."),
    honoured("grpc-keepalive-timeout", Time, "20s", "How long it has for the answer."),
    honoured("socket-reuse-port", Bool, "", "Sets `SO_REUSEPORT`."),
    honoured("enable-grpc-gateway", Bool, "true", "Serves v3 as JSON."),
    honoured("enable-v2", Bool, "", "Serves the v2 API."),
    honoured("v2-deprecation", Choice(&["not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"]), "not-yet", "Any later stage forbids `--enable-v2`. No stage drops data."),
    honoured("metrics", Choice(&["basic", "extensive"]), "basic", "`extensive` adds histograms of all methods."),
    honoured("cors", Text, "*", "The origins whose pages may read answers."),
    honoured("host-whitelist", Text, "*", "The host names that HTTP without TLS accepts."),
    honoured("auth-token", Text, "simple", "The kind of tokens: `simple`, or `jwt` with its options."),
    honoured("auth-token-ttl", Number, "300", "Seconds after which an unused simple token ends."),
    honoured("bcrypt-cost", Number, "10", "The cost of hashing a password."),
    honoured("cert-file", Text, "", "The certificate for clients."),
    honoured("key-file", Text, "", "Its key."),
    honoured("trusted-ca-file", Text, "", "The authorities of clients. Each client then needs a certificate."),
    honoured("client-cert-auth", Bool, "", "Takes the common name of a client's certificate as its user."),
    honoured("client-crl-file", Text, "", "The revoked certificates of clients."),
    honoured("client-cert-allowed-cn", Text, "", "The common names that clients may have. etcd has this only in its file."),
    honoured("client-cert-allowed-hostname", Text, "", "The host names that their certificates may have."),
    honoured("auto-tls", Bool, "", "Makes a self-signed certificate for clients."),
    honoured("peer-cert-file", Text, "", "The certificate for other members."),
    honoured("peer-key-file", Text, "", "Its key."),
    honoured("peer-client-cert-file", Text, "", "Another certificate for the connections that this member opens."),
    honoured("peer-client-key-file", Text, "", "Its key."),
    honoured("peer-trusted-ca-file", Text, "", "The authorities of members. Each member then needs a certificate."),
    honoured("peer-client-cert-auth", Bool, "", "Refuses to start without these authorities."),
    honoured("peer-crl-file", Text, "", "The revoked certificates of members."),
    honoured("peer-cert-allowed-cn", Text, "", "The common names that members may have."),
    honoured("peer-cert-allowed-hostname", Text, "", "The host names that their certificates may have."),
    honoured("peer-skip-client-san-verification", Bool, "", "Lets a member connect from an address that its certificate lacks."),
    honoured("peer-auto-tls", Bool, "", "Encrypts with self-signed certificates, and verifies no member."),
    honoured("self-signed-cert-validity", Number, "1", "For how many years these certificates are valid."),
    honoured("cipher-suites", Text, "", "The suites of TLS 1.2. Those with CBC, RC4 or without ECDHE are never offered."),
    honoured("tls-min-version", Choice(&["TLS1.2", "TLS1.3"]), "TLS1.2", "The oldest version of TLS."),
    honoured("tls-max-version", Choice(&["TLS1.2", "TLS1.3"]), "", "The newest version of TLS."),
    honoured("logger", Choice(&["zap", "capnslog"]), "zap", "`capnslog` is the same as `--log-format=console`."),
    honoured("log-format", Choice(&["json", "console"]), "json", "The form of a line in the log."),
    honoured("log-level", Choice(&["debug", "info", "warn", "error", "dpanic", "panic", "fatal"]), "info", "The least severe level that is logged."),
    honoured("debug", Bool, "", "The same as `--log-level=debug`."),
    honoured("log-outputs", Text, "default", "Files, `stdout` or `stderr`. `default` and `systemd/journal` mean `stderr`."),
    honoured("enable-log-rotation", Bool, "", "Renames the log file when it is full."),
    honoured("log-rotation-config-json", Text, "{}", "Its options: `maxsize`, `maxage`, `maxbackups`, `localtime` and `compress`."),
    honoured("feature-gates", Text, "", "Each gate is treated like the flag of the same meaning."),
    refused("discovery", Text, "", NO_DISCOVERY),
    refused("discovery-srv", Text, "", NO_DISCOVERY),
    refused("discovery-token", Text, "", NO_DISCOVERY),
    refused("discovery-endpoints", Text, "", NO_DISCOVERY),
    refused("proxy", Choice(&["off", "on", "readonly"]), "off", "Give clients the URLs of the members."),
    refused("enable-v2v3", Text, "", "The keys of v2 and v3 are separate; use `--enable-v2`."),
    refused("enable-distributed-tracing", Bool, "false", "Portolan sends no traces."),
    refused("memory-mlock", Bool, "false", "All keys are in memory; turn swap off to keep them there."),
    refused("set-member-localaddr", Bool, "false", "The system chooses the address from which a member connects."),
    needless("backend-batch-interval", Time, BBOLT),
    needless("backend-batch-limit", Signed, BBOLT),
    needless("backend-bbolt-freelist-type", Text, BBOLT),
    needless("bootstrap-defrag-threshold-megabytes", Number, BBOLT),
    needless("stop-grpc-service-on-defrag", Bool, BBOLT),
    needless("txn-mode-write-with-shared-buffer", Bool, BBOLT),
    needless("max-snapshots", Number, OLD_FILES),
    needless("max-wals", Number, OLD_FILES),
    needless("compaction-batch-limit", Signed, COMPACTION),
    needless("compaction-sleep-interval", Time, COMPACTION),
    needless("enable-lease-checkpoint", Bool, LEASES),
    needless("enable-lease-checkpoint-persist", Bool, LEASES),
    needless("fast-lease-keep-alive", Bool, URGENT),
    needless("priority-request", Bool, URGENT),
    needless("pre-vote", Bool, RAFT),
    needless("initial-election-tick-advance", Bool, RAFT),
    needless("raft-read-timeout", Time, RAFT),
    needless("raft-write-timeout", Time, RAFT),
    needless("wait-cluster-ready-timeout", Time, RAFT),
    needless("grpc-keepalive-min-time", Time, PINGS),
    needless("socket-reuse-address", Bool, ADDRESSES),
    needless("client-cert-file", Text, GATEWAY),
    needless("client-key-file", Text, GATEWAY),
    needless("enable-pprof", Bool, GO),
    needless("log-package-levels", Text, GO),
    needless("warning-apply-duration", Time, GO),
    needless("warning-unary-request-duration", Time, GO),
    needless("downgrade-check-time", Time, GO),
    needless("next-cluster-version-compatible", Bool, GO),
    needless("discovery-fallback", Text, TUNING),
    needless("discovery-proxy", Text, TUNING),
    needless("discovery-srv-name", Text, TUNING),
    needless("discovery-dial-timeout", Time, TUNING),
    needless("discovery-request-timeout", Time, TUNING),
    needless("discovery-keepalive-time", Time, TUNING),
    needless("discovery-keepalive-timeout", Time, TUNING),
    needless("discovery-insecure-transport", Bool, TUNING),
    needless("discovery-insecure-skip-tls-verify", Bool, TUNING),
    needless("discovery-cert", Text, TUNING),
    needless("discovery-key", Text, TUNING),
    needless("discovery-cacert", Text, TUNING),
    needless("discovery-user", Text, TUNING),
    needless("discovery-password", Text, TUNING),
    needless("proxy-failure-wait", Number, TUNING),
    needless("proxy-refresh-interval", Number, TUNING),
    needless("proxy-dial-timeout", Number, TUNING),
    needless("proxy-write-timeout", Number, TUNING),
    needless("proxy-read-timeout", Number, TUNING),
    needless("distributed-tracing-address", Text, TUNING),
    needless("distributed-tracing-service-name", Text, TUNING),
    needless("distributed-tracing-instance-id", Text, TUNING),
    needless("distributed-tracing-sampling-rate", Signed, TUNING),
    needless("cluster-active-size", Ignored, IGNORED),
    needless("cluster-remove-delay", Ignored, IGNORED),
    needless("cluster-sync-interval", Ignored, IGNORED),
    needless("config", Ignored, IGNORED),
    needless("force", Ignored, IGNORED),
    needless("max-result-buffer", Ignored, IGNORED),
    needless("max-retry-attempts", Ignored, IGNORED),
    needless("peer-heartbeat-interval", Ignored, IGNORED),
    needless("peer-election-timeout", Ignored, IGNORED),
    needless("retry-interval", Ignored, IGNORED),
    needless("snapshot", Ignored, IGNORED),
    needless("v", Ignored, IGNORED),
    needless("vv", Ignored, IGNORED),
    needless("test.coverprofile", Ignored, IGNORED),
    needless("test.outputdir", Ignored, IGNORED),
];

/// A feature gate of etcd.
pub(super) struct Gate {
    pub(super) name: &'static str,
    /// The gate that sets all gates of this maturity.
    pub(super) group: &'static str,
    /// The flag of the same meaning.
    pub(super) flag: &'static str,
}

pub(super) const GATES: [Gate; 9] = [
    alpha("CompactHashCheck", "compact-hash-check-enabled"),
    alpha("InitialCorruptCheck", "initial-corrupt-check"),
    alpha("LeaseCheckpoint", "enable-lease-checkpoint"),
    alpha("LeaseCheckpointPersist", "enable-lease-checkpoint-persist"),
    alpha("PriorityRequest", "priority-request"),
    alpha("SetMemberLocalAddr", "set-member-localaddr"),
    alpha("StopGRPCServiceOnDefrag", "stop-grpc-service-on-defrag"),
    beta("FastLeaseKeepAlive", "fast-lease-keep-alive"),
    beta("TxnModeWriteWithSharedBuffer", "txn-mode-write-with-shared-buffer"),
];

const fn alpha(name: &'static str, flag: &'static str) -> Gate {
    Gate { name, group: "AllAlpha", flag }
}

const fn beta(name: &'static str, flag: &'static str) -> Gate {
    Gate { name, group: "AllBeta", flag }
}

const fn honoured(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    about: &'static str,
) -> Flag {
    Flag { name, kind, default, treatment: Honoured, about }
}

const fn refused(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    about: &'static str,
) -> Flag {
    Flag { name, kind, default, treatment: Refused, about }
}

const fn needless(name: &'static str, kind: Kind, about: &'static str) -> Flag {
    Flag { name, kind, default: "", treatment: Needless, about }
}

/// Finds a flag by any of its names.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    let name = match name.strip_prefix("experimental-").unwrap_or(name) {
        "log-output" => "log-outputs",
        "snapshot-catch-up-entries" => "snapshot-catchup-entries",
        other => other,
    };
    FLAGS.iter().find(|flag| flag.name == name)
}

const SECTIONS: [(Treatment, &str); 3] =
    [(Honoured, "Honoured"), (Refused, "Refused"), (Needless, "Needless")];

/// The flags with one treatment, each with its default, and their texts. Flags with the same text share a row.
fn rows(treatment: Treatment) -> impl Iterator<Item = (Vec<String>, &'static str)> {
    let spelling = |flag: &Flag| match (flag.treatment, flag.default) {
        (Refused, _) | (_, "") => format!("--{}", flag.name),
        (_, default) => format!("--{}={default}", flag.name),
    };
    let groups = FLAGS
        .chunk_by(|one, next| one.about == next.about)
        .filter(move |group| group[0].treatment == treatment);
    groups.map(move |group| (group.iter().map(spelling).collect(), group[0].about))
}

const ABOUT: &str = r#"Runs a replacement for etcd. ETCD_DATA_DIR is the same as --data-dir, and so on.

It uses only the ports that its flags, variables or file name. A link named "etcd" to this binary runs this command.

As in etcd, you can't set both a flag and its variable, and a configuration file replaces all flags and variables. The
file can't use YAML aliases. These are the flags of etcd 3.4 to 3.7 with their defaults, and each may begin with
"experimental-". A refused flag stops the start unless it is turned off. A needless flag is accepted, and the log says
that it has no effect. SIGTERM and SIGINT stop the member. Renewed certificates take effect without a signal."#;

/// The text of `--help`.
pub(super) fn help() -> String {
    let mut lines = vec![USAGE.to_owned(), format!("\n{ABOUT}")];
    for (treatment, title) in SECTIONS {
        lines.push(format!("\n{title} flags:"));
        lines.extend(
            rows(treatment)
                .map(|(flags, about)| format!("  {}\n      {about}", flags.join("\n  "))),
        );
    }
    lines.join("\n")
}

/// Returns the flags of `portolan etcd` as Markdown.
pub fn reference() -> String {
    let mut lines = Vec::new();
    for (treatment, title) in SECTIONS {
        lines.push(format!("\n### {title}\n\n| flag | |\n|---|---|\n"));
        lines.extend(
            rows(treatment)
                .map(|(flags, about)| format!("| `{}` | {about} |\n", flags.join("`, `"))),
        );
    }
    lines.concat()
}
