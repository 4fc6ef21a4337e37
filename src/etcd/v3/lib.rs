//! The state machine behind etcd's v3 API.
