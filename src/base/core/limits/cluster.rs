//! Limits of reads and writes that go to the servers, and of membership changes.

use std::time::Duration;

use super::HTTP_REQUESTS_MAX;

/// How long a blocking read without `wait` waits. Source: Consul, `default_query_time`.
pub const WAIT_DEFAULT: Duration = Duration::from_mins(5);
/// Maximum wait of a blocking read. Source: Consul, `max_query_time`.
pub const WAIT_MAX: Duration = Duration::from_mins(10);
/// How often a server starts a read barrier, which shows how old the server's state may be. Each
/// barrier is a round trip to the leader.
pub const CONFIRM_PERIOD: Duration = Duration::from_secs(1);
/// A blocking read waits longer than requested, by a random time of up to its wait divided by this
/// number, so that callers do not all return at the same time.
pub const WAIT_JITTER_PART: u32 = 16;
/// Maximum number of blocking reads that may wait at the same time. Each read takes a few hundred
/// bytes.
pub const WAITERS_MAX: usize = 100_000;
/// Maximum number of topics for which one blocking read may wait.
pub const TOPICS_MAX: usize = 8;
/// A renewal that the log has not committed after this time is confirmed from the leader's memory.
pub const RENEWAL_PATIENCE: Duration = Duration::from_millis(500);

/// A disk whose syncs take this long is reported as a problem. Source: etcd and ZooKeeper warn from this time.
pub const SLOW_SYNC: Duration = Duration::from_secs(1);

/// How long a proposed write may take before its outcome is reported as unknown.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of commands from this node's APIs that may be in flight; further ones are
/// refused. The control connection to a leader accepts twice as many (4,096), so that there is
/// always room for votes and read barriers.
pub const WRITES_IN_FLIGHT_MAX: usize = 2_048;
/// Maximum number of requests from all agents together that one server handles at the same time.
/// Requests that wait for a change do not count. The server's own HTTP API has the same limit.
pub const AGENT_REQUESTS_MAX: usize = HTTP_REQUESTS_MAX;
/// Maximum number of blocking reads of one agent that may wait at a server. An agent may have 8,192
/// requests in flight at a server, so this leaves room for its other requests.
pub const AGENT_WAITS_MAX: usize = 4_096;
/// How long a server may take for an agent's request that does not block. This includes the time
/// for which the server waits for a leader, and the timeout of a write.
pub const AGENT_CALL_MAX: Duration = Duration::from_mins(1);
/// How long an agent uses the same server before it chooses one again. A random time of up to half
/// of this time is added. Agents choose again so that servers that joined later get requests too.
/// Source: Consul, server rebalancing.
pub const AGENT_SERVER_TIME: Duration = Duration::from_mins(2);
/// How long an agent avoids a server after a failure, if there is another server.
pub const AGENT_SERVER_REST: Duration = Duration::from_secs(10);
/// How long a leader waits for one change of Raft's membership. A change needs two commits, and a
/// slow new voter may need a snapshot first. If the change is not finished by then, the leader
/// decides again what to do.
pub const MEMBERSHIP_CHANGE_MAX: Duration = Duration::from_secs(10);
/// How long a new leader waits for servers and nodes that it has not seen as members yet, before
/// the leader treats them as gone. A server that has just started does not know all members.
pub const NEW_LEADER_GRACE: Duration = Duration::from_secs(30);
/// If no member matches a node in the catalog, the node is shown as critical for this time before
/// it is removed. In this time an operator can start the node again, or notice that an import
/// contained nodes that do not exist here.
pub const ORPHANED_NODE_TIME: Duration = Duration::from_mins(5);
/// How often the leader compares all members with the catalog. Source: Consul,
/// `reconcile_interval`.
pub const RECONCILE_INTERVAL: Duration = Duration::from_mins(1);
/// How long a leaving server waits for its removal from Raft's configuration. The wait starts after
/// the server has served its last requests. Source: Consul, `raftRemoveGracePeriod`.
pub const LEAVE_GRACE: Duration = Duration::from_secs(5);
/// Maximum number of failed members that may wait to be removed from the cluster; further ones are
/// reported again later.
pub const REMOVALS_WAITING_MAX: usize = 256;
/// A server that agreed to bootstrap the cluster with one set of servers refuses all other sets for
/// this time.
pub const BOOTSTRAP_AGREEMENT_TIME: Duration = Duration::from_secs(5);

/// How many hosts become servers by joining. With so many, a cluster survives the loss of one.
pub const FIRST_SERVERS: usize = 3;
/// Maximum number of hosts that wait for approval. Any holder of the gossip key can add one.
pub const HOSTS_WAITING_MAX: usize = 256;
/// How long a server holds a host's question about its standing if nothing changes.
pub const ENROLMENT_WAIT: Duration = Duration::from_secs(45);
/// Maximum number of such questions at one server. Each agent asks one at a time.
pub const ENROLMENTS_MAX: usize = 16_384;

/// Maximum length of a host's post on the leader's board, in bytes. A container takes about 70.
pub const POST_BYTES_MAX: usize = 512 * 1024;
/// Maximum size of all posts together, in bytes. One message between servers has to hold them.
pub const BOARD_BYTES_MAX: usize = 12 * 1024 * 1024;
/// How long a post stays on the board.
pub const POST_LIFETIME: Duration = Duration::from_secs(30);

/// The shortest pause between two comparisons of the replicas.
pub const COMPARISON_PAUSE: Duration = Duration::from_mins(1);
/// The pause is also this many times as long as the last hash has taken.
pub const COMPARISON_PAUSE_FACTOR: u32 = 400;
/// How long `operator verify` may take.
pub const VERIFY_TIME_MAX: Duration = Duration::from_mins(15);
/// For how long `status`, alerts and metrics show damage that is healed.
pub const HEALING_SHOWN: Duration = Duration::from_hours(24);
