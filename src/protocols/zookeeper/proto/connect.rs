//! The first frame in each direction, which opens or resumes a session.

use bytes::{Bytes, BytesMut};

use crate::jute::Reader;
use crate::{DecodeError, Frame};

/// ZooKeeper sends this version, and ignores the one that it receives.
const PROTOCOL_VERSION: i32 = 0;

/// A client's first frame.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectRequest {
    /// The newest write that the client has seen.
    pub last_zxid_seen: i64,
    /// The timeout that the client wants for its session.
    pub timeout_ms: i32,
    /// The session to resume, or 0 for a new one.
    pub session_id: i64,
    /// The password of that session.
    pub password: Bytes,
    /// Whether the client accepts a server that only reads. Old clients leave it out.
    pub read_only: Option<bool>,
}

impl ConnectRequest {
    /// Asks for a new session.
    pub fn new(timeout_ms: i32) -> Self {
        Self {
            timeout_ms,
            password: Bytes::from_static(&[0; 16]),
            read_only: Some(false),
            ..Self::default()
        }
    }

    /// Reads the body of a frame.
    ///
    /// # Errors
    ///
    /// The frame is malformed.
    pub fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(body);
        reader.int()?;
        Ok(Self {
            last_zxid_seen: reader.long()?,
            timeout_ms: reader.int()?,
            session_id: reader.long()?,
            password: reader.buffer()?.unwrap_or_default(),
            read_only: reader.bool().ok(),
        })
    }

    /// Appends the frame.
    pub fn encode(&self, output: &mut BytesMut) {
        let mut frame = Frame::new(output);
        frame.int(PROTOCOL_VERSION).long(self.last_zxid_seen).int(self.timeout_ms);
        frame.long(self.session_id).buffer(Some(&self.password));
        if let Some(read_only) = self.read_only {
            frame.bool(read_only);
        }
    }
}

/// A server's first frame.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectResponse {
    /// The session's timeout, or 0 if the session has ended.
    pub timeout_ms: i32,
    /// The session.
    pub session_id: i64,
    /// The password with which the client resumes the session.
    pub password: Bytes,
    /// Whether the server only reads. It is left out if the request has left it out.
    pub read_only: Option<bool>,
}

impl ConnectResponse {
    /// The answer to a request for a session that has ended, or with a wrong password.
    pub fn expired(request: &ConnectRequest) -> Self {
        Self {
            password: Bytes::from_static(&[0; 16]),
            read_only: request.read_only.and(Some(false)),
            ..Self::default()
        }
    }

    /// Reads the body of a frame.
    ///
    /// # Errors
    ///
    /// The frame is malformed.
    pub fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(body);
        reader.int()?;
        Ok(Self {
            timeout_ms: reader.int()?,
            session_id: reader.long()?,
            password: reader.buffer()?.unwrap_or_default(),
            read_only: reader.bool().ok(),
        })
    }

    /// Appends the frame.
    pub fn encode(&self, output: &mut BytesMut) {
        let mut frame = Frame::new(output);
        frame
            .int(PROTOCOL_VERSION)
            .int(self.timeout_ms)
            .long(self.session_id)
            .buffer(Some(&self.password));
        if let Some(read_only) = self.read_only {
            frame.bool(read_only);
        }
    }
}
