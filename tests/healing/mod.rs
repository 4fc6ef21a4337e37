//! Servers whose files are damaged: alone, in a cluster, and under the names `etcd` and `zookeeper`.

mod cluster;
mod files;
mod members;
mod single;
