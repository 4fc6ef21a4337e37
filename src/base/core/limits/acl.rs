//! The limits of tokens, policies and roles.

/// Maximum length of the secret of a token, in bytes. Consul's are UUIDs, but a configured one is any text.
pub const TOKEN_BYTES_MAX: usize = 1024;
/// Maximum length of a stored token, policy or role, in bytes. Consul has no limit but that of Raft's entries.
pub const ACL_RECORD_BYTES_MAX: usize = 512 * 1024;
/// Maximum number of tokens whose rights an agent remembers.
pub const TOKENS_CACHED_MAX: usize = 16_384;
/// Maximum number of requests that wait for a change of tokens at one server. Each agent has one.
pub const ACL_WAITS_MAX: usize = 32_768;
/// Maximum number of changes of tokens that wait for their turn at one server.
pub const ACL_CHANGES_WAITING_MAX: usize = 1024;
/// Maximum number of kinds of requests that an agent remembers for `portolan secure -acl`.
pub const CALLERS_SEEN_MAX: usize = 128;
