//! Limits of the cluster membership, its events and its encryption.

use std::time::Duration;

/// Maximum number of members of one cluster.
pub const MEMBERS_MAX: usize = 10_000;
/// Maximum length of a message of the failure detector, in bytes. With encryption and headers, such
/// a message fits into one Ethernet frame.
pub const GOSSIP_BYTES_MAX: usize = 1_200;
/// Maximum length of a member's description (name, tags), in bytes. The description is sent in one
/// packet. memberlist's limit for the tags alone is 512.
pub const PROFILE_BYTES_MAX: usize = 900;
/// Maximum length of a message when two members exchange their states, in bytes: enough for the
/// descriptions of [`MEMBERS_MAX`] members.
pub const EXCHANGE_BYTES_MAX: u32 = 12 * 1024 * 1024;
/// Maximum length of the first message of such a state exchange, in bytes. The message contains the
/// status of up to [`MEMBERS_MAX`] members, the versions of their descriptions, the removed
/// members, and events. The only description in this message is that of its sender.
pub const EXCHANGE_REQUEST_BYTES_MAX: u32 = 2 * 1024 * 1024;
/// Maximum number of incoming calls from members that are handled at the same time.
pub const CALLERS_MAX: usize = 256;
/// Maximum number of incoming calls from one address that are handled at the same time, so that one
/// host can't keep out all others. The limit is high because many agents may share an address.
pub const CALLERS_PER_ADDRESS_MAX: usize = 128;
/// Maximum number of packets that are handled before the timers are checked again.
pub const PACKETS_PER_TURN_MAX: usize = 256;
/// A keyring request goes to all members. Each member stores the ids of this many requests, so that
/// it answers no request twice.
pub const KEYRING_REQUESTS_SEEN_MAX: usize = 256;
/// Maximum number of members whose last round trips are stored, to compute network coordinates.
pub const ROUND_TRIPS_KEPT_MAX: usize = 1_024;
/// Maximum length of the reason for a refusal in the log, in characters. The reason may quote
/// untrusted input.
pub const REFUSAL_CHARS_MAX: usize = 200;
/// Maximum length of an event, in bytes, including the bytes that Consul adds. Source: Consul,
/// "Event".
pub const EVENT_BYTES_MAX: usize = 512;
/// How many of the [`EVENT_BYTES_MAX`] bytes an event takes in addition to its name, filters and
/// payload. Source: observed on Consul 1.8.7.
pub const EVENT_HEAD_BYTES: usize = 96;
/// The length of an event's name counts this many times, because Consul sends the name twice.
pub const EVENT_NAME_TIMES: usize = 2;
/// Maximum number of events that an agent stores. Source: Consul HTTP API, "List Events".
pub const EVENTS_KEPT_MAX: usize = 256;
/// How many ids of events a member stores, so that it handles no event twice. An event is ignored
/// as too old if its Lamport time is lower than the member's Lamport time by more than this number.
/// Each id takes 16 bytes.
pub const EVENTS_SEEN_MAX: usize = 1024;
/// How long a member continues to send an event to other members. This time is several rounds of
/// gossip, so that one failed call does no harm.
pub const EVENT_SPREAD: Duration = Duration::from_secs(10);
/// Maximum number of events in one message. If there are more, only the newest are sent. If all
/// events have the maximum length, the message takes about 200 KiB.
pub const EVENTS_PER_MESSAGE_MAX: usize = 256;
/// Maximum number of events that may wait for the agent. Further events are dropped and logged.
pub const EVENTS_WAITING_MAX: usize = 1024;
/// Maximum number of keys in one keyring. A key rotation needs two, and to try a further key costs
/// little.
pub const SEAL_KEYS_MAX: usize = 16;
/// Maximum length of a keyring file, in bytes. Sixteen keys of 44 characters are much shorter.
pub const SEAL_FILE_BYTES_MAX: u64 = 64 * 1024;
/// Maximum length of an encrypted record of a connection, in bytes, including the authentication
/// tag. Source: Noise, section 3.
pub const SEAL_RECORD_BYTES_MAX: usize = 65_535;
/// Maximum time for the encryption handshake of a connection.
pub const SEAL_HANDSHAKE_MAX: Duration = Duration::from_secs(2);
/// Maximum number of stored pairs of a refused peer and the reason. They are stored so that the
/// same refusal is not logged again too soon. Each pair takes a few hundred bytes at most.
pub const LOGGED_REFUSALS_MAX: usize = 1_024;
/// If the same peer is refused repeatedly for the same reason, only one refusal is logged in this
/// time.
pub const REFUSAL_LOG_INTERVAL: Duration = Duration::from_hours(1);
/// Maximum number of refused agents that a member reports. Anybody who reaches its port can add one.
pub const REFUSED_AGENTS_MAX: usize = 16;
/// Maximum time for opening a stream between two hosts on the gossip port, with its handshake of TLS.
pub const PEER_HANDSHAKE_MAX: Duration = Duration::from_secs(4);
/// Maximum number of such streams that wait to be served. Each project with a standby opens two at once.
pub const PEER_STREAMS_WAITING_MAX: usize = 256;
/// Maximum number of hosts whose addresses an agent saves for such streams.
pub const PEER_ADDRESSES_MAX: usize = 1024;
