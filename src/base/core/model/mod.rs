//! The data types that all modules share: stored records, commands, queries and their results.
//!
//! A write travels down as a [`Command`] and returns as a [`Reply`], which may hold a [`Refusal`].
//! A read travels down as a [`Query`] and returns as an [`Answer`]. Without a cluster, the caller
//! gets [`Unavailable`]. `command.rs` and `query.rs` list everything that the store can do.
//!
//! The types are plain data, without I/O, clocks and tokio. The protocols' modules convert them.
//! **Their fields and variants are a stored format**; [`growth`] says how to add one.

mod answer;
mod autopilot;
mod backup;
mod catalog;
mod command;
mod coordinate;
mod damage;
mod event;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod go_regex;
pub mod growth;
mod ids;
mod kv;
mod member;
mod order;
mod prepared;
mod query;
mod reply;
mod restart_loop;
mod servers;
mod session;
mod space;
mod template;
mod topic;
mod txn;
mod version;

pub use answer::{Answer, Read};
pub use autopilot::{Autopilot, ServerHealth};
pub use backup::{Backup, KEPT_KEYS};
pub use catalog::{
    CONTAINER_META, Check, CheckDefinition, CheckKind, CheckStatus, Instance, NAMED_IN_META, Node,
    NodeServices, PORT_PROBLEM, PROBLEM_META, Service, ServiceAddress, ServiceKey, Weights,
};
pub use command::{
    COMMANDS, CheckUpdate, Command, Deregistration, Envelope, KvOp, KvVerb, Registration, Renewal,
};
pub use coordinate::{Coordinate, DIMENSIONS, FiniteF64, NodeCoordinate};
pub use damage::{
    DataFinding, DataFindings, FindingKind, Verification, WayOut, accept_loss_command,
    export_command, recover_command,
};
pub use event::Event;
pub use go_regex::compile_go_regex;
#[expect(deprecated, reason = "it is a part of a release")]
pub use go_regex::go_regex;
pub use ids::{ClusterTime, Index, SessionId};
pub use kv::{
    ACCESS_PREFIX, ACL_PREFIX, AUTHORITY_KEY, DATACENTERS_PREFIX, KvEntry, RESERVED_PREFIX,
    SCHEDULER_PREFIX, TRAFFIC_KEY,
};
pub use member::{
    AGENT_CHECK, CLUSTER_TAG, COMMANDS_TAG, CONSUL_VERSION, KEYSPACES_TAG, Member, MemberList,
    MemberStatus, SERVER_SERVICE, Server, host_port, split_host_port,
};
pub use order::{Arrangement, Near, arrange, shuffle, sort_near};
pub use prepared::{
    Execution, Failover, PreparedId, PreparedQuery, PreparedService, PreparedTemplate,
    TemplateKind, Unresolved,
};
pub use query::{Consistency, Query, ReadOptions};
pub use reply::{Refusal, Reply, Unavailable, Written};
pub use restart_loop::RestartLoop;
pub use servers::{ServerCondition, ServerConditions, ServerStanding};
pub use session::{Behavior, Session, SessionSpec};
pub use space::{Space, SpaceOperation, SpaceRefusal, SpaceReply, SpaceRow};
pub use template::{InvalidTemplate, Template};
pub use topic::Topic;
pub use txn::{RecordKey, RecordVerb, TxnError, TxnOp, TxnResult};
pub use version::{Feature, SERVER_VERSION, VERSION_TAG};
