//! Reads and writes the frames of requests.

use bytes::BytesMut;

use crate::jute::Reader;
use crate::{Create, CreateKind, CreateMode, DecodeError, Frame, Op, OpCode, Request, SetWatches};

impl Request {
    /// Reads the body of a frame, and returns the request with its xid.
    ///
    /// # Errors
    ///
    /// The frame is malformed.
    pub fn decode(body: &[u8]) -> Result<(i32, Self), DecodeError> {
        let mut reader = Reader(body);
        let (xid, code) = (reader.int()?, reader.int()?);
        Ok((xid, read_request(&mut reader, code)?))
    }

    /// The path of a write of which only the start of the body is there, because its frame is too long.
    pub fn peek_path(start: &[u8]) -> Option<String> {
        let mut reader = Reader(start.get(4..)?);
        let mut code = reader.int().ok()?;
        if code == OpCode::Multi.code() {
            code = reader.multi_header().ok()??;
        }
        let opcode = OpCode::from_code(code)?;
        reader
            .string()
            .ok()
            .filter(|_| opcode == OpCode::SetAcl || WRITES_OF_MULTI.contains(&opcode))
    }

    /// Appends the frame. The reply will have the same `xid`.
    pub fn encode(&self, xid: i32, output: &mut BytesMut) {
        write_request(Frame::new(output).int(xid).int(self.code()), self);
    }
}

const WRITES_OF_MULTI: [OpCode; 7] = [
    OpCode::Create,
    OpCode::Create2,
    OpCode::CreateContainer,
    OpCode::CreateTtl,
    OpCode::Delete,
    OpCode::SetData,
    OpCode::Check,
];

fn read_request(reader: &mut Reader<'_>, code: i32) -> Result<Request, DecodeError> {
    let Some(opcode) = OpCode::from_code(code) else { return Ok(Request::Unknown(code)) };
    Ok(match opcode {
        OpCode::Multi => Request::Multi(read_parts(reader, &WRITES_OF_MULTI, read_part_of_multi)?),
        OpCode::MultiRead => Request::MultiRead(read_parts(
            reader,
            &[OpCode::GetData, OpCode::GetChildren],
            read_part_of_multi_read,
        )?),
        OpCode::Exists => Request::Exists { path: reader.string()?, watch: reader.bool()? },
        OpCode::GetData => Request::GetData { path: reader.string()?, watch: reader.bool()? },
        OpCode::GetChildren => {
            Request::GetChildren { path: reader.string()?, watch: reader.bool()? }
        }
        OpCode::GetChildren2 => {
            Request::GetChildren2 { path: reader.string()?, watch: reader.bool()? }
        }
        OpCode::GetAcl => Request::GetAcl { path: reader.string()? },
        OpCode::GetAllChildrenNumber => Request::GetAllChildrenNumber { path: reader.string()? },
        OpCode::GetEphemerals => Request::GetEphemerals { prefix: reader.string()? },
        OpCode::Sync => Request::Sync { path: reader.string()? },
        OpCode::AddWatch => Request::AddWatch { path: reader.string()?, mode: reader.int()? },
        OpCode::CheckWatches => {
            Request::CheckWatches { path: reader.string()?, kind: reader.int()? }
        }
        OpCode::RemoveWatches => {
            Request::RemoveWatches { path: reader.string()?, kind: reader.int()? }
        }
        OpCode::SetWatches | OpCode::SetWatches2 => {
            Request::SetWatches(Box::new(read_watches(reader, opcode)?))
        }
        OpCode::Auth => {
            let _unused_type = reader.int()?;
            Request::Auth { scheme: reader.string()?, auth: reader.buffer()?.unwrap_or_default() }
        }
        OpCode::Sasl => Request::Sasl { token: reader.buffer()?.unwrap_or_default() },
        OpCode::WhoAmI => Request::WhoAmI,
        OpCode::Reconfig => Request::Reconfig {
            joining: reader.string()?,
            leaving: reader.string()?,
            members: reader.string()?,
            config_id: reader.long()?,
        },
        OpCode::Ping => Request::Ping,
        OpCode::CloseSession => Request::CloseSession,
        write => Request::Write(read_op(reader, write)?),
    })
}

fn read_parts<T>(
    reader: &mut Reader<'_>,
    allowed: &[OpCode],
    read: fn(&mut Reader<'_>, OpCode) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut parts = Vec::new();
    while let Some(code) = reader.multi_header()? {
        let opcode = OpCode::from_code(code).filter(|opcode| allowed.contains(opcode));
        parts.push(read(reader, opcode.ok_or(DecodeError::InvalidOperation(code))?)?);
    }
    Ok(parts)
}

/// Within a `multi`, ZooKeeper takes the kind of a creation from its flags, and treats `create2` as `create`.
fn read_part_of_multi(reader: &mut Reader<'_>, opcode: OpCode) -> Result<Op, DecodeError> {
    let mut op = read_op(reader, opcode)?;
    if let Op::Create(create) = &mut op {
        create.kind = match CreateMode::from_flags(create.flags) {
            Some(CreateMode::Container) => CreateKind::Container,
            Some(mode) if mode.is_ttl() => create.kind,
            _ => CreateKind::Plain,
        };
    }
    Ok(op)
}

fn read_part_of_multi_read(
    reader: &mut Reader<'_>,
    opcode: OpCode,
) -> Result<Request, DecodeError> {
    let (path, _ignored_watch) = (reader.string()?, reader.bool()?);
    Ok(match opcode {
        OpCode::GetData => Request::GetData { path, watch: false },
        _ => Request::GetChildren { path, watch: false },
    })
}

fn read_op(reader: &mut Reader<'_>, opcode: OpCode) -> Result<Op, DecodeError> {
    let path = reader.string()?;
    Ok(match opcode {
        OpCode::Delete => Op::Delete { path, version: reader.int()? },
        OpCode::SetData => Op::SetData { path, data: reader.buffer()?, version: reader.int()? },
        OpCode::Check => Op::Check { path, version: reader.int()? },
        OpCode::SetAcl => Op::SetAcl { path, acl: reader.acl()?, version: reader.int()? },
        _ => Op::Create(Create {
            path,
            data: reader.buffer()?,
            acl: reader.acl()?,
            flags: reader.int()?,
            kind: match opcode {
                OpCode::Create => CreateKind::Plain,
                OpCode::Create2 => CreateKind::WithStat,
                OpCode::CreateContainer => CreateKind::Container,
                OpCode::CreateTtl => CreateKind::Ttl(reader.long()?),
                other => return Err(DecodeError::InvalidOperation(other.code())),
            },
        }),
    })
}

fn read_watches(reader: &mut Reader<'_>, opcode: OpCode) -> Result<SetWatches, DecodeError> {
    let mut watches = SetWatches {
        relative_zxid: reader.long()?,
        data: reader.strings()?,
        exist: reader.strings()?,
        child: reader.strings()?,
        ..SetWatches::default()
    };
    if opcode == OpCode::SetWatches2 {
        watches.persistent = reader.strings()?;
        watches.recursive = reader.strings()?;
    }
    Ok(watches)
}

fn write_request(frame: &mut Frame<'_>, request: &Request) {
    match request {
        Request::Write(op) => {
            write_op(frame, op);
            frame
        }
        Request::Multi(ops) => {
            for op in ops {
                write_op(frame.multi_header(op.opcode().code(), -1), op);
            }
            frame.multi_end()
        }
        Request::MultiRead(reads) => {
            for read in reads {
                write_request(frame.multi_header(read.code(), -1), read);
            }
            frame.multi_end()
        }
        Request::Exists { path, watch }
        | Request::GetData { path, watch }
        | Request::GetChildren { path, watch }
        | Request::GetChildren2 { path, watch } => frame.string(path).bool(*watch),
        Request::GetAcl { path }
        | Request::GetAllChildrenNumber { path }
        | Request::GetEphemerals { prefix: path }
        | Request::Sync { path } => frame.string(path),
        Request::AddWatch { path, mode: kind }
        | Request::CheckWatches { path, kind }
        | Request::RemoveWatches { path, kind } => frame.string(path).int(*kind),
        Request::SetWatches(watches) => {
            frame
                .long(watches.relative_zxid)
                .strings(&watches.data)
                .strings(&watches.exist)
                .strings(&watches.child);
            if request.opcode() == Some(OpCode::SetWatches2) {
                frame.strings(&watches.persistent).strings(&watches.recursive);
            }
            frame
        }
        Request::Auth { scheme, auth } => frame.int(0).string(scheme).buffer(Some(auth)),
        Request::Sasl { token } => frame.buffer(Some(token)),
        Request::Reconfig { joining, leaving, members, config_id } => {
            frame.string(joining).string(leaving).string(members).long(*config_id)
        }
        Request::WhoAmI | Request::Ping | Request::CloseSession | Request::Unknown(_) => frame,
    };
}

fn write_op(frame: &mut Frame<'_>, op: &Op) {
    frame.string(op.path());
    match op {
        Op::Create(create) => {
            frame.buffer(create.data.as_deref()).acl(&create.acl).int(create.flags)
        }
        Op::Delete { version, .. } | Op::Check { version, .. } => frame.int(*version),
        Op::SetData { data, version, .. } => frame.buffer(data.as_deref()).int(*version),
        Op::SetAcl { acl, version, .. } => frame.acl(acl).int(*version),
    };
    if let Op::Create(Create { kind: CreateKind::Ttl(ttl), .. }) = op {
        frame.long(*ttl);
    }
}
