//! Turns the values of the flags into the options of a member, with etcd's checks.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use base::go_format::parse_duration_nanos;
use base::limits::SPACE_REQUEST_BYTES_MAX;
use config::default_route_address;
use etcd_api::{Address, AuthSettings, AutoCompaction, Settings, TokenKind, Url};
use http_server::GrpcOptions;
use members::etcd::{HashChecks, Listen, Options, RaftOptions};
use server::replica;

use super::error::FlagError;
use super::security::{self, Side};
use super::values::Values;

/// The longest election timeout that etcd accepts, in milliseconds.
const ELECTION_MS_MAX: u64 = 50_000;
/// The shortest times that are used. With a shorter election timeout, one slow sync starts an election.
const HEARTBEAT_MIN: Duration = Duration::from_millis(10);
const ELECTION_MIN: Duration = Duration::from_millis(300);

pub(super) fn read(values: &Values) -> Result<Options, FlagError> {
    let (name, listen) = (values.text("name").to_owned(), listen(values)?);
    if values.is_set("listen-client-urls")
        && !values.is_set("advertise-client-urls")
        && !values.is_set("config-file")
    {
        return Err(FlagError::NotAdvertised);
    }
    let peer_urls = advertised(values, "initial-advertise-peer-urls", &listen.peers)?;
    let mut initial_cluster = BTreeMap::<String, Vec<Url>>::new();
    for member in values.list("initial-cluster") {
        let (name, url) = member
            .split_once('=')
            .ok_or_else(|| values.invalid("initial-cluster", "use NAME=URL"))?;
        let url = url.parse().map_err(|error| values.invalid("initial-cluster", error))?;
        initial_cluster.entry(name.to_owned()).or_default().push(url);
    }
    // etcd replaces its default even if that is spelled out, as in the files of many packages.
    if initial_cluster.is_empty()
        || (values.text("initial-cluster") == "default=http://localhost:2380" && name != "default")
    {
        initial_cluster = [(name.clone(), peer_urls.clone())].into();
    }
    Ok(Options {
        data_dir: values.path("data-dir").unwrap_or_else(|| format!("{name}.etcd").into()),
        wal_dir: values.path("wal-dir"),
        client_urls: advertised(values, "advertise-client-urls", &listen.clients)?,
        cluster_token: values.text("initial-cluster-token").to_owned(),
        joins: values.text("initial-cluster-state") == "existing",
        forces_new_cluster: values.is_on("force-new-cluster"),
        is_strict: values.is_on("strict-reconfig-check"),
        learners_max: values.number("max-learners")?,
        client_security: security::read(values, Side::Clients)?,
        peer_security: security::read(values, Side::Peers)?,
        raft: raft(values)?,
        hash_checks: hash_checks(values)?,
        api: api(values)?,
        name,
        peer_urls,
        initial_cluster,
        listen,
    })
}

fn listen(values: &Values) -> Result<Listen, FlagError> {
    let is_name = |url: &&Url| matches!(&url.address, Address::Tcp(host, _) if host != "localhost" && host.parse::<IpAddr>().is_err());
    let urls = |flag| {
        let urls = values.urls(flag);
        urls.iter().find(is_name).cloned().map_or(Ok(urls), |url| Err(FlagError::NoAddress(url)))
    };
    let mut grpc = GrpcOptions {
        ping_interval: values.duration("grpc-keepalive-interval"),
        ping_timeout: values.duration("grpc-keepalive-timeout"),
        ..GrpcOptions::default()
    };
    if !matches!(values.text("max-concurrent-streams"), "" | "0") {
        grpc.streams_max = values.number("max-concurrent-streams")?;
    }
    Ok(Listen {
        peers: urls("listen-peer-urls")?,
        clients: urls("listen-client-urls")?,
        http: urls("listen-client-http-urls")?,
        metrics: urls("listen-metrics-urls")?,
        reuses_ports: values.is_on("socket-reuse-port"),
        grpc,
    })
}

/// The URLs of a flag. Without any, a member that listens on 0.0.0.0 advertises the address of its default route.
fn advertised(
    values: &Values,
    flag: &'static str,
    listening: &[Url],
) -> Result<Vec<Url>, FlagError> {
    if let Some(Url { address: Address::Tcp(host, port), .. }) = listening.first()
        && host == "0.0.0.0"
        && !values.is_set(flag)
        && let Some(Ok(url)) =
            default_route_address().map(|address| format!("http://{address}:{port}").parse())
    {
        return Ok(vec![url]);
    }
    let urls = values.urls(flag);
    urls.iter()
        .find(|url| url.host().is_empty())
        .cloned()
        .map_or(Ok(urls), |url| Err(FlagError::NoHost(flag, url)))
}

fn raft(values: &Values) -> Result<RaftOptions, FlagError> {
    let (heartbeat, election) =
        match (values.number("heartbeat-interval")?, values.number("election-timeout")?) {
            (0, _) => return Err(FlagError::Zero("heartbeat-interval")),
            (_, 0) => return Err(FlagError::Zero("election-timeout")),
            (heartbeat, election) if heartbeat > election / 5 => {
                return Err(FlagError::ShortElection(election, heartbeat));
            }
            (_, election) if election > ELECTION_MS_MAX => {
                return Err(FlagError::LongElection(election));
            }
            times => times,
        };
    let election = Duration::from_millis(election).max(ELECTION_MIN);
    let count = |flag| match values.number(flag)? {
        0 => Values::default().number(flag),
        count => Ok(count),
    };
    Ok(RaftOptions {
        heartbeat: Duration::from_millis(heartbeat).max(HEARTBEAT_MIN),
        election: (election, election * 3 / 2),
        snapshot_every: count("snapshot-count")?,
        keep_behind: count("snapshot-catchup-entries")?,
        sync: if values.is_on("unsafe-no-fsync") {
            replica::Sync::Never
        } else {
            replica::Sync::Always
        },
    })
}

fn hash_checks(values: &Values) -> Result<HashChecks, FlagError> {
    let interval = |flag| Some(values.duration(flag)).filter(|time| !time.is_zero());
    let flag = "compact-hash-check-time";
    let after_compaction = interval(flag).ok_or(FlagError::Zero(flag))?;
    Ok(HashChecks {
        at_start: values.is_on("initial-corrupt-check"),
        periodic: interval("corrupt-check-time"),
        after_compaction: values.is_on("compact-hash-check-enabled").then_some(after_compaction),
    })
}

fn api(values: &Values) -> Result<Settings, FlagError> {
    let (stage, defaults) = (values.text("v2-deprecation"), Settings::default());
    if values.is_on("enable-v2") && stage != "not-yet" {
        return Err(FlagError::Exclusive(
            "enable-v2".to_owned(),
            format!("v2-deprecation={stage}"),
        ));
    }
    Ok(Settings {
        max_request_bytes: values.number_in("max-request-bytes", 0..=SPACE_REQUEST_BYTES_MAX)?,
        max_txn_ops: values.number("max-txn-ops")?,
        quota_bytes: match values.number::<i64>("quota-backend-bytes")? {
            0 => defaults.quota_bytes,
            bytes => bytes.try_into().unwrap_or(i64::MAX.unsigned_abs()),
        },
        auto_compaction: auto_compaction(values)?,
        watch_progress_interval: match values.duration("watch-progress-notify-interval") {
            Duration::ZERO => defaults.watch_progress_interval,
            interval => interval,
        },
        enable_v2: values.is_on("enable-v2"),
        enable_gateway: values.is_on("enable-grpc-gateway"),
        client_cert_auth: values.is_on("client-cert-auth"),
        extensive_metrics: values.text("metrics") == "extensive",
        cors: values.list("cors"),
        host_whitelist: values.list("host-whitelist"),
        election_timeout: Duration::from_millis(values.number("election-timeout")?)
            .max(ELECTION_MIN),
        auth: AuthSettings {
            tokens: TokenKind::parse(values.text("auth-token"))
                .map_err(|error| values.invalid("auth-token", error))?,
            token_ttl: Duration::from_secs(values.number("auth-token-ttl")?),
            bcrypt_cost: values.number_in("bcrypt-cost", 4..=31)?,
        },
        ..defaults
    })
}

fn auto_compaction(values: &Values) -> Result<AutoCompaction, FlagError> {
    let flag = "auto-compaction-retention";
    let (text, counts_revisions) =
        (values.text(flag), values.text("auto-compaction-mode") == "revision");
    let amount = match text.parse::<i64>() {
        Ok(revisions) if counts_revisions => Ok(revisions),
        Ok(hours) => parse_duration_nanos(&format!("{hours}h")),
        Err(_) => parse_duration_nanos(text),
    };
    match amount {
        Ok(0) => Ok(AutoCompaction::Off),
        Ok(revisions @ 1..) if counts_revisions => Ok(AutoCompaction::Revision(revisions)),
        Ok(nanos @ 1..) => Ok(AutoCompaction::Periodic(Duration::from_nanos(nanos.unsigned_abs()))),
        _ => Err(values.invalid(flag, "use a number, or a time such as 30m")),
    }
}
