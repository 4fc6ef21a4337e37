//! The state machine behind etcd's v2 API.
