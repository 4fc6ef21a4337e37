//! `--zookeeper-api`: Portolan and ZooKeeper under the same load, both through ZooKeeper's protocol.
//!
//! Start reading in `turn.rs`. A JVM needs long to reach its full speed, so the servers are not
//! restarted for each run. All clusters stay up, and only the load takes turns. Memory is read
//! before that, from clusters that get no other load.

mod sessions;
mod turn;

pub(crate) use turn::compare;
