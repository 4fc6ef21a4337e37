//! The gRPC and HTTP APIs of etcd.
