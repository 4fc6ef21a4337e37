//! The numbers of operations, errors and events.

use serde::{Deserialize, Serialize};

/// The request numbers with a fixed meaning.
pub mod xid {
    /// The frame is the event of a watch.
    pub const EVENT: i32 = -1;
    /// A ping and its reply.
    pub const PING: i32 = -2;
    /// Credentials and their reply.
    pub const AUTH: i32 = -4;
    /// The watches of a client that has reconnected, and their reply.
    pub const SET_WATCHES: i32 = -8;
}

macro_rules! numbered {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $code:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $name {
            /// The number in the protocol.
            pub const fn code(self) -> i32 {
                match self {
                    $(Self::$variant => $code,)*
                }
            }

            /// The value with this number, if ZooKeeper 3.8 has one.
            pub const fn from_code(code: i32) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

numbered! {
    /// The type of a client's request.
    OpCode {
        /// Creates a node.
        Create = 1,
        /// Deletes a node.
        Delete = 2,
        /// Reads a node's `Stat`.
        Exists = 3,
        /// Reads a node's data.
        GetData = 4,
        /// Replaces a node's data.
        SetData = 5,
        /// Reads a node's ACL.
        GetAcl = 6,
        /// Replaces a node's ACL.
        SetAcl = 7,
        /// Lists a node's children.
        GetChildren = 8,
        /// Catches up with the leader.
        Sync = 9,
        /// Keeps the session alive.
        Ping = 11,
        /// Lists a node's children, with its `Stat`.
        GetChildren2 = 12,
        /// Compares a node's version.
        Check = 13,
        /// Several writes, of which all or none happen.
        Multi = 14,
        /// Creates a node, and returns its `Stat`.
        Create2 = 15,
        /// Changes the servers of the ensemble.
        Reconfig = 16,
        /// Asks whether a watch is set.
        CheckWatches = 17,
        /// Removes watches.
        RemoveWatches = 18,
        /// Creates a container node.
        CreateContainer = 19,
        /// Creates a node with a time to live.
        CreateTtl = 21,
        /// Several reads.
        MultiRead = 22,
        /// Adds credentials to the connection.
        Auth = 100,
        /// Sets one-shot watches again.
        SetWatches = 101,
        /// One step of SASL.
        Sasl = 102,
        /// Lists the session's ephemeral nodes.
        GetEphemerals = 103,
        /// Counts a node's descendants.
        GetAllChildrenNumber = 104,
        /// Sets all kinds of watches again.
        SetWatches2 = 105,
        /// Sets a persistent watch.
        AddWatch = 106,
        /// Lists the connection's identities.
        WhoAmI = 107,
        /// Ends the session.
        CloseSession = -11,
    }
}

numbered! {
    /// Why a request has failed. Servers exchange these by position, so new ones go to the end.
    ErrorCode {
        /// The server has failed.
        SystemError = -1,
        /// An earlier operation of the same `multi` has failed.
        RuntimeInconsistency = -2,
        /// The server's data is damaged.
        DataInconsistency = -3,
        /// The connection has ended.
        ConnectionLoss = -4,
        /// The request can't be decoded.
        MarshallingError = -5,
        /// The server doesn't have this operation.
        Unimplemented = -6,
        /// The operation has taken too long.
        OperationTimeout = -7,
        /// A path, a flag or another argument is invalid.
        BadArguments = -8,
        /// The server doesn't know the session.
        UnknownSession = -12,
        /// The new servers have no quorum.
        NewConfigNoQuorum = -13,
        /// Another change of the servers is running.
        ReconfigInProgress = -14,
        /// The request is invalid in some other way.
        ApiError = -100,
        /// The node or its parent doesn't exist.
        NoNode = -101,
        /// The ACL forbids the request.
        NoAuth = -102,
        /// The node has another version.
        BadVersion = -103,
        /// The parent is an ephemeral node.
        NoChildrenForEphemerals = -108,
        /// The node exists already.
        NodeExists = -110,
        /// The node has children.
        NotEmpty = -111,
        /// The session has ended.
        SessionExpired = -112,
        /// The client's callback is invalid.
        InvalidCallback = -113,
        /// The ACL is empty or invalid.
        InvalidAcl = -114,
        /// The credentials are invalid.
        AuthFailed = -115,
        /// The session has a newer connection.
        SessionMoved = -118,
        /// The server only reads.
        NotReadOnly = -119,
        /// A local session can't own nodes.
        EphemeralOnLocalSession = -120,
        /// No such watch is set.
        NoWatcher = -121,
        /// The client has stopped waiting.
        RequestTimeout = -122,
        /// Clients can't change the servers.
        ReconfigDisabled = -123,
        /// The server requires credentials.
        SessionClosedRequireAuth = -124,
        /// A hard quota forbids the write.
        QuotaExceeded = -125,
        /// The server is overloaded.
        Throttled = -127,
    }
}

numbered! {
    /// What has happened to a watched node.
    EventKind {
        /// The node was created.
        Created = 1,
        /// The node was deleted.
        Deleted = 2,
        /// The node's data was replaced.
        DataChanged = 3,
        /// A child was created or deleted.
        ChildrenChanged = 4,
    }
}
