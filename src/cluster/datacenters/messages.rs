//! The messages on a link, and between the servers of one datacenter. The order of variants and fields is the
//! wire format.
//!
//! Only the two ends decode a request and its answer. So a relay passes on what a later version has written.

use std::time::Duration;

use base::codec;
use base::model::Unavailable;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::routes::Way;

/// The longest answer that surely fits into the memory that [`codec::decode`] allows.
const SHORT_ANSWER_BYTES: usize = 512 * 1024;

/// A message on a link. Its answer is an [`Outcome`].
#[derive(Serialize, Deserialize)]
pub(crate) enum LinkMessage {
    Call(Call),
    /// An announcement, as JSON.
    Announce(Bytes),
    /// The same after `link` or `join`. The receiver answers with its own when all its servers know the link.
    Confirm(Bytes),
}

/// A message to another server of this datacenter.
#[derive(Serialize, Deserialize)]
pub(crate) enum ServerMessage {
    /// The sender's report, as JSON. The answer is the receiver's.
    Report { json: Bytes, has_new_records: bool },
    /// A call for one of the receiver's connections. The answer is an [`Outcome`].
    Pass(Way, Call),
}

/// A request on its way.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Call {
    pub(crate) target: String,
    /// The datacenters that it has left. Each receiver adds the sender, whose name it has verified.
    pub(crate) trail: Vec<String>,
    pub(crate) blocks: bool,
    pub(crate) is_repeatable: bool,
    /// How long the caller still waits.
    pub(crate) time: Duration,
    /// The encoded `Credential` and `LinkCall`.
    pub(crate) body: Bytes,
}

/// For a call, the encoded `Response`.
pub(crate) type Outcome = Result<Bytes, Failure>;

/// Why a message has no answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Failure {
    /// It was surely not carried out, and another way may work.
    NotSent,
    /// It may have been carried out.
    Lost,
    /// The caller gets this error.
    Final(Unavailable),
}

impl From<Unavailable> for Failure {
    fn from(error: Unavailable) -> Self {
        Self::Final(error)
    }
}

pub(crate) fn to_json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("its maps have text as keys").into()
}

/// Decodes an untrusted answer. A short one can't claim the memory of a long one.
pub(crate) fn decode_answer<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unavailable> {
    let is_short = bytes.len() <= SHORT_ANSWER_BYTES;
    let decoded = if is_short { codec::decode(bytes) } else { codec::decode_answer(bytes) };
    let why = "this version of Portolan can't read the answer of the other datacenter";
    decoded.map_err(|_malformed| Unavailable::Unknown(why.to_owned()))
}
