//! The errors of the protocol. Clients decide by their codes and texts, so both are exactly etcd's.

use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

macro_rules! errors {
    ($($name:ident: $code:ident $text:literal,)*) => {
        /// An error that etcd's clients know. Servers send it to each other by its position, so a new one goes last.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Error {
            $(#[doc = concat!("`", $text, "`.")] $name,)*
        }

        impl Error {
            /// The code in gRPC.
            pub fn code(self) -> Code {
                match self {
                    $(Self::$name => Code::$code,)*
                }
            }

            /// The text that clients compare.
            pub fn message(self) -> &'static str {
                match self {
                    $(Self::$name => concat!("etcdserver: ", $text),)*
                }
            }
        }
    };
}

errors! {
    Canceled: Cancelled "request canceled",
    WatchCanceled: Cancelled "watch canceled",
    Corrupt: DataLoss "corrupt cluster",
    DeadlineExceeded: DeadlineExceeded "context deadline exceeded",
    AuthNotEnabled: FailedPrecondition "authentication is not enabled",
    BadLeaderTransferee: FailedPrecondition "bad leader transferee",
    ClusterIdMismatch: FailedPrecondition "cluster ID mismatch",
    DowngradeInProcess: FailedPrecondition "cluster has a downgrade job in progress",
    LearnerNotReady: FailedPrecondition "can only promote a learner member which is in sync with leader",
    LeaseExist: FailedPrecondition "lease already exists",
    MemberExist: FailedPrecondition "member ID already exist",
    MemberNotEnoughStarted: FailedPrecondition "re-configuration failed due to not enough started members",
    MemberNotLearner: FailedPrecondition "can only promote a learner member",
    NoInflightDowngrade: FailedPrecondition "no inflight downgrade job",
    NotLeader: FailedPrecondition "not leader",
    PeerUrlExist: FailedPrecondition "Peer URLs already exists",
    PermissionNotGranted: FailedPrecondition "permission is not granted to the role",
    RoleAlreadyExist: FailedPrecondition "role name already exists",
    RoleNotFound: FailedPrecondition "role name not found",
    RoleNotGranted: FailedPrecondition "role is not granted to the user",
    RootRoleNotExist: FailedPrecondition "root user does not have root role",
    RootUserNotExist: FailedPrecondition "root user does not exist",
    TooManyLearners: FailedPrecondition "too many learner members in cluster",
    UserAlreadyExist: FailedPrecondition "user name already exists",
    UserNotFound: FailedPrecondition "user name not found",
    AuthFailed: InvalidArgument "authentication failed, invalid user ID or password",
    AuthOldRevision: InvalidArgument "revision of auth store is old",
    DuplicateKey: InvalidArgument "duplicate key given in txn request",
    EmptyKey: InvalidArgument "key is not provided",
    InvalidAuthMgmt: InvalidArgument "invalid auth management",
    InvalidDowngradeTargetVersion: InvalidArgument "invalid downgrade target version",
    InvalidSortOption: InvalidArgument "invalid sort option",
    KeyNotFound: InvalidArgument "key not found",
    LeaseProvided: InvalidArgument "lease is provided",
    MemberBadUrls: InvalidArgument "given member URLs are invalid",
    PermissionNotGiven: InvalidArgument "permission not given",
    RequestTooLarge: InvalidArgument "request is too large",
    RoleEmpty: InvalidArgument "role name is empty",
    TooManyOps: InvalidArgument "too many operations in txn request",
    UserEmpty: InvalidArgument "user name is empty",
    ValueProvided: InvalidArgument "value is provided",
    WrongDowngradeVersionFormat: InvalidArgument "wrong downgrade target version format",
    LeaseNotFound: NotFound "requested lease not found",
    MemberNotFound: NotFound "member not found",
    Compacted: OutOfRange "mvcc: required revision has been compacted",
    FutureRev: OutOfRange "mvcc: required revision is a future revision",
    LeaseTtlTooLarge: OutOfRange "too large lease TTL",
    PermissionDenied: PermissionDenied "permission denied",
    NoSpace: ResourceExhausted "mvcc: database space exceeded",
    TooManyRequests: ResourceExhausted "too many requests",
    InvalidAuthToken: Unauthenticated "invalid auth token",
    ClusterVersionUnavailable: Unavailable "cluster version not found during downgrade",
    LeaderChanged: Unavailable "leader changed",
    NoLeader: Unavailable "no leader",
    NotCapable: Unavailable "not capable",
    NotSupportedForLearner: Unavailable "rpc not supported for learner",
    Stopped: Unavailable "server stopped",
    Timeout: Unavailable "request timed out",
    TimeoutDueToConnectionLost: Unavailable "request timed out, possibly due to connection lost",
    TimeoutDueToLeaderFail: Unavailable "request timed out, possibly due to previous leader failure",
    TimeoutWaitAppliedIndex: Unavailable "request timed out, waiting for the applied index took too long",
    Unhealthy: Unavailable "unhealthy cluster",
}

impl std::fmt::Display for Error {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(self.message())
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        Self::new(error.code(), error.message())
    }
}
