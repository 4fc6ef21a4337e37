//! Runs unmodified clients of etcd against our servers. `tests/peers/get --clients` installs them.
//!
//! Docker's overlay network is in `tests/docker.rs`.

mod etcdctl;
mod flannel;
mod kubernetes;
mod python;
