//! Clients for the APIs under test. A client performs an action and returns its outcome.
//!
//! An action has failed only if the request definitely wasn't sent, or if the system reports that
//! it wasn't applied. Every other action without an answer is unknown. Clients never retry, because
//! one operation in the history is one request. (A conditional append takes two requests, but only
//! the second one changes anything.)

mod client;
mod consul;
mod consul_catalog;
mod consul_kv;
mod consul_session;
mod dns;
mod entry;
mod etcd;
mod etcd_events;
mod etcd_kv;
mod etcd_lease;
mod http;
mod lists;

pub use client::{Client, OutcomeFuture, PHANTOM_VALUE};
pub use consul::ConsulClient;
pub use etcd::EtcdClient;
pub(crate) use http::Connection;
pub use http::{Handler, HandlerFuture};
