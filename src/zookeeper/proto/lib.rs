//! The messages of ZooKeeper's protocol, and a small client.
