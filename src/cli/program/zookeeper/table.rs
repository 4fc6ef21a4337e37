//! All keys of ZooKeeper 3.8. This table drives the reader, `--help` and the documentation.

use Treatment::{Honoured, Needless, Refused, Warned};

pub(super) const USAGE: &str = "Usage: portolan zookeeper [-Dzookeeper.KEY=VALUE]... ZOO_CFG
       portolan zookeeper [-Dzookeeper.KEY=VALUE]... PORT DATA_DIR [TICK_TIME [MAX_CLIENT_CNXNS]]
       portolan zookeeper                  with the variables of an image, such as ZOO_SERVERS
       portolan zookeeper import [OPTIONS] HOST:PORT
       portolan zookeeper snapshot DATA_DIR FILE";

const ABOUT: &str = r#"Runs a replacement for ZooKeeper.

It reads the configuration file and myid, and uses only the ports that they name.

A file without server.N lines starts a standalone server. A line has the form
server.N=HOST:PORT:PORT[:observer][;[HOST:]CLIENT_PORT]. SIGTERM hands over leadership and exits with code 0. An invalid
configuration exits with code 2.

You can also pass any key as -Dzookeeper.KEY=VALUE. Keys that begin with jute., znode., readonlymode. or java. need no
"zookeeper." prefix. The file overrides the command line, which overrides these variables: Java's own, JAVA_OPTS, those
of Kafka's scripts such as KAFKA_OPTS and EXTRA_ARGS, SERVER_JVMFLAGS and JVMFLAGS. Flags for the JVM itself, the class
path and the main class are skipped, and scripts such as java.env are not run. An unknown key or variable has no effect,
and is logged.

Without a file, the server reads the variables of one of these images, and uses that image's directories and ports as defaults:
  official   ZOO_MY_ID, ZOO_SERVERS                                  server.1=zoo1:2888:3888;2181 server.2=...
  Bitnami    ZOO_SERVER_ID, ALLOW_ANONYMOUS_LOGIN, ZOO_ENABLE_AUTH   zoo1:2888:3888,zoo2:2888:3888
  Confluent  ZOOKEEPER_CLIENT_PORT                                   zoo1:2888:3888;zoo2:2888:3888"#;

/// What a key does here.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Treatment {
    Honoured,
    /// The server does not start, unless the key has its default.
    Refused,
    /// The feature is missing, but common files ask for it without need. So the server starts, and warns.
    Warned,
    Needless,
}

/// Keys with the same meaning.
pub(super) struct Row {
    /// The names, with spaces between them. A `*` stands for any text.
    pub(super) keys: &'static str,
    pub(super) treatment: Treatment,
    pub(super) default: &'static str,
    pub(super) about: &'static str,
}

/// A key that begins with `ssl.` also stands for the one with `ssl.quorum.`.
#[rustfmt::skip]
const ROWS: &[Row] = &[
    row(Honoured, "dataDir", "", "The folder with `myid`. The server keeps its data in `portolan` there."),
    row(Honoured, "dataLogDir", "", "Another folder for the log, which is `portolan-log` there."),
    row(Honoured, "datadir.autocreate", "true", "Creates these folders if they are missing."),
    row(Honoured, "db.autocreate", "true", "With `false`, only servers with the file `initialize` in one of these folders start an empty tree."),
    row(Honoured, "clientPort clientPortAddress", "", "The port for clients, by default on all addresses."),
    row(Honoured, "secureClientPort secureClientPortAddress", "", "The same with TLS."),
    row(Honoured, "client.portUnification", "false", "Accepts TLS at `clientPort` too."),
    row(Honoured, "clientPortListenBacklog", "", "How many new connections may wait, by default 4,096."),
    row(Honoured, "server.*", "", "A server of the ensemble."),
    row(Honoured, "dynamicConfigFile", "", "A file with the `server.N` lines. It is rewritten after each `reconfig`."),
    row(Honoured, "reconfigEnabled", "false", "Lets clients that may write `/zookeeper/config` change the servers."),
    row(Honoured, "weight.*", "1", "With 0, the server is an observer. A weight above 1 counts as 1, with a warning."),
    row(Honoured, "standaloneEnabled", "true", "Lets a single server run without a port for others."),
    row(Honoured, "quorumListenOnAllIPs", "false", "Listens for other servers on all addresses."),
    row(Honoured, "tickTime", "3000", "The unit of `syncLimit` and of the default timeouts of sessions, in milliseconds."),
    row(Honoured, "syncLimit", "", "For how many ticks a leader may be silent until it is replaced. Without it, that is about a second. \
        A leader whose process has ended is replaced at once."),
    row(Honoured, "minSessionTimeout maxSessionTimeout", "", "The bounds of a session's timeout in milliseconds, by default 2 and 20 ticks."),
    row(Honoured, "maxClientCnxns", "60", "Maximum number of connections from one address, or 0 for any."),
    row(Honoured, "maxCnxns", "50000", "Maximum number of all connections, or 0 for any."),
    row(Honoured, "jute.maxbuffer", "1048575", "Maximum size of a request in bytes. More than 64 MiB is refused."),
    row(Honoured, "portolan.localReads", "observer", "Whether reads may be stale until a `sync`, as in ZooKeeper: `true`, `false`, or only on an `observer`."),
    row(Honoured, "portolan.maxWatches", "1000000", "Maximum number of watches of one connection."),
    row(Honoured, "portolan.quotaBytes", "2147483648", "Maximum size of the tree."),
    row(Honoured, "enforceQuota", "false", "Refuses writes beyond the hard quota of a node."),
    row(Honoured, "znode.container.checkIntervalMs", "60000", "How long a container outlives its last child."),
    row(Honoured, "4lw.commands.whitelist", "srvr", "The allowed four-letter words, or `*`."),
    row(Honoured, "admin.enableServer", "", "Opens the AdminServer. Without this key, `admin.serverPort` does so."),
    row(Honoured, "admin.serverPort admin.serverAddress", "", "Its port, by default 8080 on all addresses."),
    row(Honoured, "admin.commandURL", "/commands", "The path of its commands."),
    row(Honoured, "admin.forceHttps admin.needClientAuth", "false", "It has no TLS, so with `true` it stays closed, with a warning."),
    row(Honoured, "metricsProvider.className", "", "ZooKeeper's `PrometheusMetricsProvider` opens a port with `/metrics`. Classes of others are refused."),
    row(Honoured, "metricsProvider.httpPort metricsProvider.httpHost", "", "That port, by default 7000 on all addresses."),
    row(Honoured, "snapCount", "16384", "The entries of the log between two snapshots, which are at least 30 s apart."),
    row(Honoured, "forceSync", "yes", "With `no`, a loss of power can lose acknowledged writes or damage the log."),
    row(Honoured, "root.logger", "INFO", "The level of the log, which goes to standard error."),
    row(Honoured, "java.security.auth.login.config", "", "The JAAS file with the users of SASL. Kerberos is refused."),
    row(Honoured, "sasl.serverconfig", "Server", "The section of that file."),
    row(Honoured, "authProvider.*", "", "ZooKeeper's classes for SASL, X.509, digests and addresses are built in. Others are refused."),
    row(Honoured, "superUser superUser.*", "", "A user of SASL who passes all ACLs."),
    row(Honoured, "DigestAuthenticationProvider.superDigest X509AuthenticationProvider.superUser", "", "The same for `digest` and `x509`."),
    row(Honoured, "sessionRequireClientSASLAuth", "false", "Serves only clients that have passed SASL."),
    row(Honoured, "allowSaslFailedClients", "false", "Keeps a client that has failed SASL as an anonymous one."),
    row(Honoured, "enforce.auth.enabled", "false", "Serves only clients that have authenticated."),
    row(Honoured, "enforce.auth.schemes", "", "The schemes that count for that."),
    row(Honoured, "skipACL", "no", "With `yes`, no ACL is checked."),
    row(Honoured, "sslQuorum", "false", "Uses TLS between servers. Each key `ssl.NAME` has a counterpart `ssl.quorum.NAME` for that."),
    row(Honoured, "ssl.keyStore.location ssl.keyStore.password ssl.keyStore.passwordPath ssl.keyStore.type", "", "The server's certificate and key, as JKS, PKCS12 or PEM."),
    row(Honoured, "ssl.trustStore.location ssl.trustStore.password ssl.trustStore.passwordPath ssl.trustStore.type", "", "The trusted certificates."),
    row(Honoured, "ssl.clientAuth", "need", "Whether the side that connects shows a certificate: `need`, `want` or `none`."),
    row(Honoured, "ssl.hostnameVerification", "true", "Checks that the certificate of a server names its host, its address, or the name of that address. As in ZooKeeper, those of clients are not checked."),
    row(Honoured, "ssl.allowReverseDnsLookup", "true", "With `false`, the name of an address doesn't count for that."),
    row(Honoured, "ssl.protocol ssl.enabledProtocols", "", "`TLSv1.2` or `TLSv1.3`, by default both."),
    row(Honoured, "ssl.ciphersuites", "", "The allowed suites of TLS 1.2. Only those with ECDHE and GCM or ChaCha20 are offered."),

    row(Refused, "oraclePath", "", "A quorum is always a majority of the participants."),
    row(Refused, "quorum.auth.enableSasl quorum.auth.learnerRequireSasl quorum.auth.serverRequireSasl", "false", "Servers authenticate each other with `sslQuorum`."),
    row(Refused, "portUnification", "false", "Switch `sslQuorum` on all servers at once. Sessions outlast that restart."),
    row(Refused, "ssl.crl ssl.ocsp", "false", "The server does not ask whether a certificate is revoked."),
    row(Refused, "ssl.clientHostnameVerification", "false", "Use `ssl.quorum.hostnameVerification` for servers, and ACLs with `x509` for clients."),
    row(Refused, "ssl.context.supplier.class", "", "The server can't load classes of Java."),
    row(Refused, "ssl.authProvider", "x509", "A certificate gives an id of the scheme `x509`."),
    row(Refused, "DigestAuthenticationProvider.enabled", "true", "The scheme `digest` is always there. `enforce.auth.schemes` can require another."),
    row(Refused, "DigestAuthenticationProvider.digestAlg", "SHA1", "Digests are made with SHA-1."),
    row(Refused, "SASLAuthenticationProvider.superPassword letAnySaslUserDoX", "", "Use the JAAS file and `superUser`."),
    row(Refused, "ensembleAuthName", "", "The scheme `ensemble` is missing."),
    row(Refused, "audit.enable", "false", "There is no audit log."),
    row(Refused, "metricsProvider.httpsPort", "", "The port for metrics has no TLS."),
    row(Refused, "leaderServes", "yes", "The leader always serves clients."),
    row(Refused, "emulate353TTLNodes", "false", "Nodes with a time to live are those of ZooKeeper 3.8."),
    row(Refused, "znode.container.maxNeverUsedIntervalMs", "0", "A container that never had a child stays."),

    row(Warned, "group.*", "", "A quorum is always a majority of all participants. Check that the loss of a site leaves one."),
    row(Warned, "admin.portUnification", "false", "The AdminServer has no TLS."),
    row(Warned, "readonlymode.enabled", "false", "A server without a quorum serves no reads."),
    row(Warned, "extendedTypesEnabled", "true", "Nodes with a time to live are always allowed."),
    row(Warned, "requireClientAuthScheme", "", "ZooKeeper does not read it either. Use `sessionRequireClientSASLAuth`."),

    row(Needless, "initLimit connectToLearnerMasterLimit electionAlg electionPortBindRetry cnxTimeout quorumCnxnTimeoutMs \
        fastleader.* leader.* learner.* follower.* leaderConnectDelayDuringRetryMs tcpKeepAlive", "", "The timeouts follow the measured round trip, and a transfer may take any time while bytes move."),
    row(Needless, "peerType multiAddress.* version", "", "The `server.N` lines decide."),
    row(Needless, "observerMasterPort observerMaster.* observer.* syncEnabled", "", "Observers get the log from the leader, and store it."),
    row(Needless, "autopurge.* preAllocSize snapSizeLimitInKb txnLogSizeLimitInKb snapshot.* snapshotSizeFactor commitLogCount \
        forceSnapshotSync fsync.warningthresholdms digest.enabled closeSessionTxn.enabled serializeLastProcessedZxid.enabled", "", "The files have another format, and old ones are removed all the time."),
    row(Needless, "localSessionsEnabled localSessionsUpgradingEnabled", "", "Every session can move between servers and have ephemeral nodes."),
    row(Needless, "globalOutstandingLimit connection_throttle_* request_throttle* request_stale_* throttled_op_wait_time largeRequest* \
        flushDelay maxBatchSize maxWriteQueuePollTime enableEagerACLCheck znode.container.maxPerMinute clientTcpKeepAlive \
        ssl.handshakeDetectionTimeoutMillis", "", "The server has its own limits for queues, batches and silent connections."),
    row(Needless, "serverCnxnFactory nio.* netty.* commitProcessor.* quorum.cnxn.threads.size forward_learner_requests_* \
        watchManagerName watcherClean* maxInProcessingDeadWatchers bitHashCacheSize intBufferStartingSizeBytes maxResponseCacheSize \
        maxGetChildrenResponseCacheSize jute.maxbuffer.extrasize jvm.pause.* jmx.* messageTracker.* pathStats.*", "", "These tune or observe ZooKeeper's Java code."),
    row(Needless, "log.* tracelog.* console.threshold", "", "The log goes to standard error."),
    row(Needless, "sslQuorumReloadCertFiles client.certReload", "", "Changed certificates are always read again."),
    row(Needless, "admin.* metricsProvider.* audit.* quorum.auth.* kerberos.* kinit requireKerberosConfig security.auth_to_local \
        jaasLoginRenew", "", "These are details of features that are missing."),
    row(Needless, "clientCnxnSocket client.secure sasl.client* server.principal server.realm request.timeout disableAutoWatchReset", "", "Only clients read these."),
];

const SECTIONS: [(Treatment, &str); 4] = [
    (Honoured, "Honoured"),
    (Refused, "Refused, except with the value shown"),
    (Warned, "Without effect; another value than the one shown causes a warning"),
    (Needless, "Needless"),
];

const fn row(
    treatment: Treatment,
    keys: &'static str,
    default: &'static str,
    about: &'static str,
) -> Row {
    Row { keys, treatment, default, about }
}

impl Row {
    /// Whether this value asks for nothing that is missing.
    pub(super) fn allows(&self, text: &str) -> bool {
        text.is_empty() || text.eq_ignore_ascii_case(self.default)
    }

    /// The keys with their default.
    fn spelled(&self, separator: &str) -> String {
        let sign = if self.default.is_empty() { "" } else { "=" };
        self.keys
            .split(' ')
            .map(|key| [key, sign, self.default].concat())
            .collect::<Vec<_>>()
            .join(separator)
    }
}

/// The row of a key. A full name wins over one with `*`.
pub(super) fn find(key: &str) -> Option<&'static Row> {
    let key = key
        .strip_prefix("ssl.quorum.")
        .map_or_else(|| key.to_owned(), |rest| format!("ssl.{rest}"));
    let with =
        |matches: &dyn Fn(&str) -> bool| ROWS.iter().find(|row| row.keys.split(' ').any(matches));
    with(&|name| name == key).or_else(|| {
        with(&|name| name.strip_suffix('*').is_some_and(|start| key.starts_with(start)))
    })
}

/// The key that a name such as `SSL_KEYSTORE_LOCATION` stands for.
pub(super) fn key_like(name: &str) -> Option<String> {
    let letters = |text: &str| text.replace(['.', '_'], "").to_ascii_lowercase();
    let keys = ROWS.iter().flat_map(|row| row.keys.split(' '));
    let mut with_twins =
        keys.flat_map(|key| [key.to_owned(), key.replacen("ssl.", "ssl.quorum.", 1)]);
    let wanted = letters(name);
    with_twins.clone().find(|key| letters(key) == wanted).or_else(|| {
        with_twins.find_map(|key| {
            let start = key.strip_suffix('*').filter(|start| *start != "server.")?;
            Some([start, wanted.strip_prefix(&letters(start))?].concat())
        })
    })
}

fn rows(treatment: Treatment) -> impl Iterator<Item = &'static Row> {
    ROWS.iter().filter(move |row| row.treatment == treatment)
}

/// The text of `--help`.
pub(super) fn help() -> String {
    let mut lines = vec![format!("{USAGE}\n\n{ABOUT}")];
    for (treatment, title) in SECTIONS {
        lines.push(format!("\n{title}:"));
        lines.extend(
            rows(treatment).map(|row| format!("  {}\n      {}", row.spelled("\n  "), row.about)),
        );
    }
    lines.join("\n")
}

/// Returns the keys of `portolan zookeeper` as Markdown.
pub fn reference() -> String {
    let mut lines = Vec::new();
    for (treatment, title) in SECTIONS {
        lines.push(format!("\n### {title}\n\n| key | |\n|---|---|\n"));
        lines.extend(
            rows(treatment).map(|row| format!("| `{}` | {} |\n", row.spelled("`, `"), row.about)),
        );
    }
    lines.concat()
}
