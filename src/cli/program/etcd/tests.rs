//! Tests of the way from flags, variables and the file to the options of a member.

use std::time::Duration;

use etcd_api::AutoCompaction;

use super::error::FlagError;
use super::values::Values;
use super::{file, options};

/// Reads a command line, whose words that begin with `ETCD_` are variables.
fn values(line: &str) -> Result<Values, FlagError> {
    let (variables, words): (Vec<_>, Vec<_>) =
        line.split_whitespace().map(str::to_owned).partition(|word| word.starts_with("ETCD_"));
    let variables = variables.iter().filter_map(|word| word.split_once('='));
    Values::from_arguments(&words)?
        .complete(&variables.map(|(name, value)| (name.into(), value.into())).collect())
}

#[test]
fn flags_variables_and_the_file_say_the_same() {
    let expected = values("--name=a --enable-v2 --peer-cert-allowed-cn=x,y --watch-progress-notify-interval=5ns --max-txn-ops=16").unwrap();
    let other = "-name b -name a ETCD_ENABLE_V2=1 ETCD_CORS= --peer-cert-allowed-cn x,y -max-txn-ops 0x10 \
        ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=5ns";
    assert_eq!(values(other).unwrap(), expected);
    let yaml = "\u{feff}# etcd\r\nName: 'a'\r\ndata-dir:\nenable-v2: yes\npeer-transport-security:\n  allowed-cn: [x, y]\n\
        experimental-watch-progress-notify-interval: 5\nmax-txn-ops: 16\n";
    assert_eq!(file::parse(yaml).unwrap(), expected);
    assert_eq!(file::parse("nmae: a").unwrap().unknown, ["nmae"]);
    for wrong in ["ETCD_NAME=a", "name: {a: b}", "name: [", "max-txn-ops: many"] {
        assert!(file::parse(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn the_flags_of_kubeadm_are_accepted() {
    let line = "--advertise-client-urls=https://10.0.0.1:2379 --cert-file=s.crt --client-cert-auth=true --data-dir=/var/lib/etcd \
        --experimental-initial-corrupt-check=true --feature-gates=InitialCorruptCheck=true \
        --experimental-watch-progress-notify-interval=5s --initial-advertise-peer-urls=https://10.0.0.1:2380 \
        --initial-cluster=cp=https://10.0.0.1:2380 --key-file=s.key --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379 \
        --listen-metrics-urls=http://127.0.0.1:2381 --listen-peer-urls=https://10.0.0.1:2380 --name=cp --peer-cert-file=p.crt \
        --peer-client-cert-auth=true --peer-key-file=p.key --peer-trusted-ca-file=ca.crt --snapshot-count=10000 \
        --trusted-ca-file=ca.crt ETCD_AUTO_COMPACTION_RETENTION=8 ETCD_PROXY=off ETCD_VERSION=v3.5.16";
    let options = options::read(&values(line).unwrap()).unwrap();
    assert!(
        options.client_security.files.verify_incoming
            && options.peer_security.files.verify_incoming
    );
    assert_eq!(options.initial_cluster["cp"], options.peer_urls);
    assert_eq!(options.api.watch_progress_interval, Duration::from_secs(5));
    assert_eq!(options.api.auto_compaction, AutoCompaction::Periodic(Duration::from_hours(8)));
}

#[test]
fn the_gates_and_sections_of_later_versions_count() {
    let read = |yaml| file::parse(yaml)?.complete(&[].into());
    let yaml = "feature-gates: CompactHashCheck=true, SetMemberLocalAddr = false,CompactHashCheck=false,AllAlpha=true,FastLeaseKeepAlive=false\n\
        v2-deprecation: write-only-skip-check\nmax-request-bytes: 33554432\n\
        discovery-config: {token: '', client: {max-request-bytes: 0, secure: {cert: ''}}}";
    let options = options::read(&read(yaml).unwrap()).unwrap();
    assert!(options.hash_checks.at_start && options.hash_checks.after_compaction.is_none());
    assert_eq!(options.api.max_request_bytes, 32 << 20);
    for yaml in ["discovery-config: {token: a}", "discovery-config: {client: {endpoints: [a]}}"] {
        assert!(matches!(read(yaml), Err(FlagError::Refused(..))), "{yaml}");
    }
}

#[test]
fn a_wrong_flag_is_named() {
    for (line, expected) in [
        ("--nmae=a", "flag provided but not defined: -nmae"),
        ("-", "'-' is not a valid flag"),
        ("--name", "flag needs an argument: -name"),
        ("--enable-v2 true", "'true' is not a valid flag"),
        ("--name=a ETCD_NAME=a", "unset ETCD_NAME"),
        ("ETCD_SNAPSHOT_COUNT=-1", "ETCD_SNAPSHOT_COUNT: invalid value"),
        ("--discovery-srv=a.test", "--discovery-srv is not supported"),
        ("--feature-gates=SetMemberLocalAddr=true", "is not supported"),
        ("--feature-gates=Other=true", "unrecognized feature gate"),
        ("--max-request-bytes=67108865", "use 0 to 67108864"),
        ("--listen-client-urls=http://127.0.0.1:1", "--advertise-client-urls is required"),
        ("--listen-peer-urls=http://a.test:1", "expected IP in URL for binding"),
        ("--advertise-client-urls=http://:1", "unexpected empty host"),
        ("--election-timeout=499", "should be at least as 5 times"),
        ("--auto-compaction-retention=-1", "-auto-compaction-retention"),
        ("--peer-auto-tls --peer-client-cert-auth", "needs --peer-trusted-ca-file"),
        ("--tls-min-version=TLS1.3 --tls-max-version=TLS1.2", "greater than max version"),
        ("--cipher-suites=TLS_AES_128_GCM_SHA256,ROT13", "\"ROT13\""),
    ] {
        let error = values(line)
            .and_then(|values| options::read(&values))
            .map(drop)
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{line}: {error}");
    }
}
