//! The soak: three servers take a steady load through Consul's, etcd's and ZooKeeper's protocol at once, while
//! their leader is killed again and again. `make long NAME=soak` runs it for an hour, and `make test` for one kill.
//!
//! Each key is a counter that one writer raises by compare-and-set, so a later write can't hide a lost one
//! (`counter`). Each watcher has to see every count of its key (`load`). Sessions and leases come and go beside
//! them (`sessions`). The amount of data stays the same, so the servers' memory has to stay the same too (`memory`).
//! Start reading at `run`.

mod consul;
mod counter;
mod etcd;
mod load;
mod memory;
mod protocol;
mod run;
mod sessions;
mod zookeeper;
