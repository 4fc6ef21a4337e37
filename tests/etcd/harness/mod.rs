//! Starts our servers and the real etcd, and connects clients to either.
//!
//! An [`Endpoint`] is the client port of any server. It gives a [`Channel`] for gRPC and a client for
//! HTTP. A [`Release`] has the real programs: it starts etcd, and points [`Etcdctl`] at an endpoint.

mod channel;
mod endpoint;
mod etcdctl;
mod release;

pub(crate) use channel::Channel;
pub(crate) use endpoint::{ETCD_PORT, Endpoint, one_server, three_servers};
pub(crate) use etcdctl::Etcdctl;
pub(crate) use release::Release;
