//! The messages and errors of etcd's v3 protocol, and clients for its services.
//!
//! The folder `definitions` has the names, types and numbers of etcd 3.5's fields. No server is generated:
//! such a one holds each answer in memory as a whole, and encodes an event again for each watcher.

mod error;

pub use error::Error;

/// All definitions as an encoded `FileDescriptorSet`, for the conversion to and from JSON.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors"));

macro_rules! package {
    ($module:ident, $package:literal, $about:literal) => {
        #[doc = $about]
        #[allow(
            missing_docs,
            unused_qualifications,
            clippy::all,
            clippy::pedantic,
            reason = "generated code"
        )]
        #[allow(
            clippy::allow_attributes,
            clippy::allow_attributes_without_reason,
            clippy::doc_paragraphs_missing_punctuation,
            reason = "generated code"
        )]
        pub mod $module {
            include!(concat!(env!("OUT_DIR"), "/", $package, ".rs"));
        }
    };
}

package!(authpb, "authpb", "Users, roles and permissions.");
package!(
    etcdserverpb,
    "etcdserverpb",
    "The services KV, Watch, Lease, Cluster, Maintenance and Auth."
);
package!(health, "grpc.health.v1", "gRPC's health check.");
package!(leasepb, "leasepb", "A lease in etcd's database.");
package!(mvccpb, "mvccpb", "Versions of keys, and events.");
package!(v3electionpb, "v3electionpb", "The service Election.");
package!(v3lockpb, "v3lockpb", "The service Lock.");
