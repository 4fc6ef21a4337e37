//! The server side of ZooKeeper's protocol.
