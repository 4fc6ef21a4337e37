//! What a server sends: the replies to requests, and the events of watches.

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::jute::Reader;
use crate::{Acl, DecodeError, ErrorCode, EventKind, Frame, Id, OpCode, Stat, xid};

/// The type of a failed part of a `multi`.
const FAILED: i32 = -1;
/// The state of the connection in every event that a server sends.
const CONNECTED: i32 = 3;

/// The result of a successful request. Servers exchange these by position, so new ones go to the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The result of all requests that no other variant names.
    Empty,
    /// The result of `create` and `sync`.
    Path(String),
    /// The result of `create2`, `createContainer` and `createTTL`.
    Created(String, Stat),
    /// The result of `exists`, `setData` and `setACL`.
    Stat(Stat),
    /// The result of `getData` and `reconfig`.
    Data(Option<Bytes>, Stat),
    /// The result of `getACL`.
    Acl(Vec<Acl>, Stat),
    /// The result of `getChildren` and `getEphemerals`.
    Children(Vec<String>),
    /// The result of `getChildren2`.
    Children2(Vec<String>, Stat),
    /// The result of `getAllChildrenNumber`.
    Count(i32),
    /// The result of `multi` and `multiRead`, also if a part has failed.
    Multi(Vec<OpResult>),
    /// The result of `addWatch`.
    WatchAdded,
    /// The server's token in a step of SASL.
    Sasl(Option<Bytes>),
    /// The result of `whoAmI`: schemes with the names of users.
    WhoAmI(Vec<Id>),
}

/// The result of one part of a `multi` or a `multiRead`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OpResult {
    /// The path of the new node. ZooKeeper adds the `Stat` only for container and TTL nodes.
    Created(String, Option<Stat>),
    /// The node was deleted.
    Deleted,
    /// The data was replaced.
    DataSet(Stat),
    /// The version matches.
    Checked,
    /// A node's data.
    Data(Option<Bytes>, Stat),
    /// A node's children.
    Children(Vec<String>),
    /// A later part has failed.
    RolledBack,
    /// This part has failed, or an earlier one if the code is [`ErrorCode::RuntimeInconsistency`].
    Failed(ErrorCode),
}

/// The reply to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The number that the client gave its request.
    pub xid: i32,
    /// The newest write that the reply shows.
    pub zxid: i64,
    /// The outcome.
    pub result: Result<Response, ErrorCode>,
}

impl Reply {
    /// Reads the body of a frame that answers a request of this type.
    ///
    /// # Errors
    ///
    /// The frame is malformed.
    pub fn decode(body: &[u8], opcode: Option<OpCode>) -> Result<Self, DecodeError> {
        let mut reader = Reader(body);
        let (xid, zxid) = (reader.int()?, reader.long()?);
        let result = match (read_error(&mut reader)?, opcode) {
            (Some(error), _) => Err(error),
            (None, Some(opcode)) => Ok(read_response(&mut reader, opcode)?),
            (None, None) => Ok(Response::Empty),
        };
        Ok(Self { xid, zxid, result })
    }

    /// Appends the frame.
    pub fn encode(&self, output: &mut BytesMut) {
        match &self.result {
            Ok(response) => {
                write_response(&mut Frame::reply(output, self.xid, self.zxid), response);
            }
            Err(error) => {
                Frame::new(output).int(self.xid).long(self.zxid).int(error.code());
            }
        }
    }
}

/// The event of a watch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Event {
    /// What has happened.
    pub kind: EventKind,
    /// The path of the node.
    pub path: String,
}

impl Event {
    /// Reads the body of a frame, or returns `None` if it is a reply.
    ///
    /// # Errors
    ///
    /// The frame is malformed.
    pub fn decode(body: &[u8]) -> Result<Option<Self>, DecodeError> {
        let mut reader = Reader(body);
        if reader.int()? != xid::EVENT {
            return Ok(None);
        }
        let (_zxid, _error, code, _state) =
            (reader.long()?, reader.int()?, reader.int()?, reader.int()?);
        let kind = EventKind::from_code(code).ok_or(DecodeError::UnknownCode(code))?;
        Ok(Some(Self { kind, path: reader.string()? }))
    }

    /// Appends the frame of an event.
    pub fn encode(kind: EventKind, path: &str, output: &mut BytesMut) {
        Frame::reply(output, xid::EVENT, -1).int(kind.code()).int(CONNECTED).string(path);
    }
}

fn read_error(reader: &mut Reader<'_>) -> Result<Option<ErrorCode>, DecodeError> {
    match reader.int()? {
        0 => Ok(None),
        code => ErrorCode::from_code(code).map(Some).ok_or(DecodeError::UnknownCode(code)),
    }
}

fn read_response(reader: &mut Reader<'_>, opcode: OpCode) -> Result<Response, DecodeError> {
    Ok(match opcode {
        OpCode::Create | OpCode::Sync => Response::Path(reader.string()?),
        OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
            Response::Created(reader.string()?, reader.stat()?)
        }
        OpCode::Exists | OpCode::SetData | OpCode::SetAcl => Response::Stat(reader.stat()?),
        OpCode::GetData | OpCode::Reconfig => Response::Data(reader.buffer()?, reader.stat()?),
        OpCode::GetAcl => Response::Acl(reader.acl()?, reader.stat()?),
        OpCode::GetChildren | OpCode::GetEphemerals => Response::Children(reader.strings()?),
        OpCode::GetChildren2 => Response::Children2(reader.strings()?, reader.stat()?),
        OpCode::GetAllChildrenNumber => Response::Count(reader.int()?),
        OpCode::Multi | OpCode::MultiRead => {
            let mut results = Vec::new();
            while let Some(code) = reader.multi_header()? {
                results.push(read_result(reader, code)?);
            }
            Response::Multi(results)
        }
        OpCode::AddWatch => reader.int().and(Ok(Response::WatchAdded))?,
        OpCode::Sasl => Response::Sasl(reader.buffer()?),
        OpCode::WhoAmI => Response::WhoAmI(reader.list(Reader::id)?),
        _ => Response::Empty,
    })
}

fn read_result(reader: &mut Reader<'_>, code: i32) -> Result<OpResult, DecodeError> {
    Ok(match OpCode::from_code(code) {
        Some(OpCode::Create) => OpResult::Created(reader.string()?, None),
        Some(OpCode::Create2) => OpResult::Created(reader.string()?, Some(reader.stat()?)),
        Some(OpCode::Delete) => OpResult::Deleted,
        Some(OpCode::SetData) => OpResult::DataSet(reader.stat()?),
        Some(OpCode::Check) => OpResult::Checked,
        Some(OpCode::GetData) => OpResult::Data(reader.buffer()?, reader.stat()?),
        Some(OpCode::GetChildren) => OpResult::Children(reader.strings()?),
        None if code == FAILED => {
            read_error(reader)?.map_or(OpResult::RolledBack, OpResult::Failed)
        }
        _ => return Err(DecodeError::InvalidOperation(code)),
    })
}

fn write_response(frame: &mut Frame<'_>, response: &Response) {
    match response {
        Response::Empty => frame,
        Response::Path(path) => frame.string(path),
        Response::Created(path, stat) => frame.string(path).stat(stat),
        Response::Stat(stat) => frame.stat(stat),
        Response::Data(data, stat) => frame.buffer(data.as_deref()).stat(stat),
        Response::Acl(acl, stat) => frame.acl(acl).stat(stat),
        Response::Children(names) => frame.strings(names),
        Response::Children2(names, stat) => frame.strings(names).stat(stat),
        Response::Count(count) => frame.int(*count),
        Response::Multi(results) => {
            for result in results {
                write_result(frame, result);
            }
            frame.multi_end()
        }
        Response::WatchAdded => frame.int(0),
        Response::Sasl(token) => frame.buffer(token.as_deref()),
        Response::WhoAmI(ids) => frame.list(ids, Frame::id),
    };
}

fn write_result(frame: &mut Frame<'_>, result: &OpResult) {
    match result {
        OpResult::Created(path, None) => frame.multi_header(OpCode::Create.code(), 0).string(path),
        OpResult::Created(path, Some(stat)) => {
            frame.multi_header(OpCode::Create2.code(), 0).string(path).stat(stat)
        }
        OpResult::Deleted => frame.multi_header(OpCode::Delete.code(), 0),
        OpResult::DataSet(stat) => frame.multi_header(OpCode::SetData.code(), 0).stat(stat),
        OpResult::Checked => frame.multi_header(OpCode::Check.code(), 0),
        OpResult::Data(data, stat) => {
            frame.multi_header(OpCode::GetData.code(), 0).buffer(data.as_deref()).stat(stat)
        }
        OpResult::Children(names) => {
            frame.multi_header(OpCode::GetChildren.code(), 0).strings(names)
        }
        OpResult::RolledBack => frame.multi_header(FAILED, 0).int(0),
        OpResult::Failed(error) => frame.multi_header(FAILED, error.code()).int(error.code()),
    };
}
