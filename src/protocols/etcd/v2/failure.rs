//! The errors of requests for keys. Their numbers and texts are etcd's.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

macro_rules! codes {
    ($($name:ident: $number:literal $status:literal $text:literal,)*) => {
        /// The kind of a [`Failure`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
        pub enum Code {
            $(#[doc = concat!($text, ".")] #[error($text)] $name,)*
        }

        impl Code {
            /// The `errorCode` of the answer.
            pub fn number(self) -> u16 {
                match self {
                    $(Self::$name => $number,)*
                }
            }

            /// The HTTP status of the answer.
            pub fn status(self) -> u16 {
                match self {
                    $(Self::$name => $status,)*
                }
            }
        }
    };
}

codes! {
    KeyNotFound: 100 404 "Key not found",
    CompareFailed: 101 412 "Compare failed",
    NotFile: 102 403 "Not a file",
    NotFolder: 104 400 "Not a directory",
    KeyExists: 105 412 "Key already exists",
    RootReadOnly: 107 400 "Root is read only",
    FolderNotEmpty: 108 403 "Directory not empty",
    Unauthorized: 110 401 "The request requires user authentication",
    PreviousValueRequired: 201 400 "PrevValue is Required in POST form",
    InvalidTtl: 202 400 "The given TTL in POST form is not a number",
    InvalidIndex: 203 400 "The given index in POST form is not a number",
    InvalidField: 209 400 "Invalid field",
    InvalidForm: 210 400 "Invalid POST form",
    RefreshWithValue: 211 400 "Value provided on refresh",
    RefreshWithoutTtl: 212 400 "A TTL must be provided on refresh",
    Internal: 300 500 "Raft Internal Error",
    HistoryCleared: 401 400 "The event in requested index is outdated and cleared",
}

/// Why a request for a key has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The kind.
    pub code: Code,
    /// The key or the field that is at fault.
    pub cause: Bytes,
    /// The index of the tree, or 0 if the request hasn't reached it.
    pub index: u64,
}

impl Code {
    /// A failure of this kind without an index.
    pub fn because(self, cause: impl Into<Bytes>) -> Failure {
        Failure { code: self, cause: cause.into(), index: 0 }
    }
}

impl Failure {
    /// The failure of a request that its user may not make.
    pub fn unauthorized() -> Self {
        Code::Unauthorized.because("Insufficient credentials")
    }

    /// This failure with the index of the tree.
    #[must_use]
    pub fn at(self, index: u64) -> Self {
        Self { index, ..self }
    }
}
