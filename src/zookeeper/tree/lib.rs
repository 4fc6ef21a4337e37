//! The state machine of ZooKeeper's tree.
