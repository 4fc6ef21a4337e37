//! The rows of the table. The measurements and the report follow this list.

/// The definition of one row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    /// Its name on the command line.
    pub(crate) name: &'static str,
    /// Its name in the table.
    pub(crate) title: &'static str,
    /// The request that every connection repeats.
    pub(crate) workload: Workload,
    /// The number of clients, each with one request at a time. For an open-loop row,
    /// `--open-connections` sets it.
    pub(crate) clients: usize,
    /// Whether the clients share [`SHARED_CONNECTIONS`], which only gRPC allows. Otherwise each has
    /// a TCP connection or a UDP socket of its own.
    pub(crate) is_shared: bool,
    /// Whether it is a closed or an open loop.
    pub(crate) pace: Pace,
}

/// What triggers the next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// The response to the previous request, so the system runs at its capacity.
    Closed,
    /// A schedule, at a share of the rate that the system reached in the closed-loop rows of the
    /// same workload.
    Open,
}

/// One kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Workload {
    /// A write of a random key: `PUT /v1/kv/<key>`, or etcd's `Put`.
    Put(Value),
    /// A read of a random key: `GET /v1/kv/<key>`, or etcd's `Range` with one key.
    Get(Consistency),
    /// `SRV` of a random service, each with [`SERVICE_INSTANCES`] instances, over UDP.
    Srv,
}

/// The size of a written value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// [`VALUE_BYTES`] under the keys of the data set.
    Small,
    /// [`LARGE_BYTES`] under separate keys, so that the data set keeps its size. There are at most
    /// [`LARGE_KEYS_MAX`] of them, 40 MB.
    Large,
}

impl Value {
    /// Its length in bytes.
    pub(crate) fn bytes(self) -> usize {
        match self {
            Self::Small => VALUE_BYTES,
            Self::Large => LARGE_BYTES,
        }
    }
}

/// The consistency mode of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consistency {
    /// The system's default. Portolan and etcd are linearizable; Consul's leader answers without
    /// confirming that it still leads.
    Default,
    /// `?stale`, or etcd's `serializable`: the server answers from its local state.
    Stale,
    /// `?consistent`, linearizable in all systems.
    Consistent,
}

/// Bytes of a value of the data set.
pub(crate) const VALUE_BYTES: usize = 128;
/// Bytes of a large value.
const LARGE_BYTES: usize = 4096;
/// Most keys with large values.
pub(crate) const LARGE_KEYS_MAX: u32 = 10_000;
/// Instances of each service, each on a node of its own.
pub(crate) const SERVICE_INSTANCES: u32 = 10;

/// The name of the service with this number. All names have the same length.
pub(crate) fn service(number: u32) -> String {
    format!("bench-{number:06}")
}

/// All rows of the default mode, in the order in which they run.
pub(crate) const ROWS: &[Row] = &[
    row("put-1", "PUT 128 B, 1 connection", Workload::Put(Value::Small), 1),
    row("put-64", "PUT 128 B, 64 connections", Workload::Put(Value::Small), 64),
    row("put-256", "PUT 128 B, 256 connections", Workload::Put(Value::Small), 256),
    row("get", "GET, 64 connections", Workload::Get(Consistency::Default), 64),
    row("get-256", "GET, 256 connections", Workload::Get(Consistency::Default), 256),
    row("get-consistent", "GET ?consistent, 64 connections", CONSISTENT, 64),
    row("get-consistent-256", "GET ?consistent, 256 connections", CONSISTENT, 256),
    row("get-stale", "GET ?stale, 64 connections", Workload::Get(Consistency::Stale), 64),
    row("dns-srv", "DNS SRV of 10 instances, 64 UDP sockets", Workload::Srv, 64),
    row("put-64-4k", "PUT 4 KB, 64 connections", Workload::Put(Value::Large), 64),
    row("put-256-4k", "PUT 4 KB, 256 connections", Workload::Put(Value::Large), 256),
    open("put-open", "PUT 128 B", Workload::Put(Value::Small)),
    open("get-open", "GET", Workload::Get(Consistency::Default)),
];
/// The strictest read.
const CONSISTENT: Workload = Workload::Get(Consistency::Consistent);

/// The connections of a row whose clients share them.
pub(crate) const SHARED_CONNECTIONS: usize = 9;
/// The writes of a single client, in the protocol of etcd or ZooKeeper.
pub(crate) const PUT_1: Row = row("put-1", "writes, 1 connection", Workload::Put(Value::Small), 1);
/// The writes of many clients in these protocols.
pub(crate) const PUT_64: Row = row("put-64", "writes, 64 connections", PUT_1.workload, 64);
/// The default reads of these protocols. etcd's are linearizable.
pub(crate) const GET: Row =
    row("get", "reads, 64 connections", Workload::Get(Consistency::Default), 64);
/// Puts whose clients and connections are spread as by etcd's `benchmark put`.
pub(crate) const PUT_SHARED: Row = Row {
    name: "put-shared",
    title: "writes, 64 clients on 9 connections",
    is_shared: true,
    ..PUT_64
};
/// The same from that program itself.
pub(crate) const PUT_TOOL: Row = Row {
    name: "put-tool",
    title: "writes of etcd's `benchmark`, 64 clients on 9 connections",
    ..PUT_SHARED
};
/// What `--row` can name with `--etcd-api`.
pub(crate) const ETCD_ROWS: &[&str] = &[
    "memory",
    "watchers",
    GET.name,
    "lists",
    PUT_64.name,
    PUT_SHARED.name,
    PUT_TOOL.name,
    PUT_1.name,
];
/// What `--row` can name with `--zookeeper-api`.
pub(crate) const ZOOKEEPER_ROWS: &[&str] =
    &["memory", PUT_64.name, GET.name, PUT_1.name, "mixed", "sessions"];

const fn row(name: &'static str, title: &'static str, workload: Workload, clients: usize) -> Row {
    Row { name, title, workload, clients, is_shared: false, pace: Pace::Closed }
}

const fn open(name: &'static str, title: &'static str, workload: Workload) -> Row {
    Row { name, title, workload, clients: 0, is_shared: false, pace: Pace::Open }
}
