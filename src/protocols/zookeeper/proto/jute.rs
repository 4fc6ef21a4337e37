//! Frames, and Jute, ZooKeeper's encoding of the values in them.

use bytes::{Buf, Bytes, BytesMut};

use crate::{Acl, Id, Stat};

/// Why a frame can't be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The frame is longer than the reader accepts.
    #[error("the frame has {length} bytes, and the limit is {limit}")]
    TooLong {
        /// The length that the frame announces.
        length: usize,
        /// The longest frame that is accepted.
        limit: usize,
    },
    /// A value is missing or incomplete.
    #[error("the frame ends in the middle of its message")]
    Truncated,
    /// A frame or a value has a negative length.
    #[error("the length {0} is negative")]
    NegativeLength(i32),
    /// A `multi` or its reply has an operation that it can't have.
    #[error("the operation {0} is not allowed in this multi")]
    InvalidOperation(i32),
    /// A server has sent an unknown error or event.
    #[error("the code {0} is unknown")]
    UnknownCode(i32),
}

/// Removes the first frame from `input` and returns its body, if it has arrived in full. It reserves no memory.
///
/// # Errors
///
/// The frame's length is negative or above `limit`. Then `input` is unchanged.
pub fn take_frame(input: &mut BytesMut, limit: usize) -> Result<Option<Bytes>, DecodeError> {
    let Ok(announced) = Reader(input).int() else { return Ok(None) };
    let length = non_negative(announced)?;
    if length > limit {
        return Err(DecodeError::TooLong { length, limit });
    }
    if input.len() - 4 < length {
        return Ok(None);
    }
    input.advance(4);
    Ok(Some(input.split_to(length).freeze()))
}

fn non_negative(length: i32) -> Result<usize, DecodeError> {
    usize::try_from(length).ok().ok_or(DecodeError::NegativeLength(length))
}

/// The unread rest of a frame.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (first, rest) = self.0.split_first_chunk().ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(*first)
    }

    pub(crate) fn int(&mut self) -> Result<i32, DecodeError> {
        self.array().map(i32::from_be_bytes)
    }

    pub(crate) fn long(&mut self) -> Result<i64, DecodeError> {
        self.array().map(i64::from_be_bytes)
    }

    pub(crate) fn bool(&mut self) -> Result<bool, DecodeError> {
        self.array().map(|[byte]| byte != 0)
    }

    fn slice(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        let length = self.int()?;
        if length == -1 {
            return Ok(None);
        }
        let (first, rest) =
            self.0.split_at_checked(non_negative(length)?).ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(Some(first))
    }

    pub(crate) fn buffer(&mut self) -> Result<Option<Bytes>, DecodeError> {
        Ok(self.slice()?.map(Bytes::copy_from_slice))
    }

    pub(crate) fn string(&mut self) -> Result<String, DecodeError> {
        Ok(String::from_utf8_lossy(self.slice()?.unwrap_or_default()).into_owned())
    }

    /// The list grows with the items that are really there, so a false count reserves nothing.
    pub(crate) fn list<T>(
        &mut self,
        item: impl Fn(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.int()?;
        let mut items = Vec::with_capacity(usize::from(count > 0));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub(crate) fn strings(&mut self) -> Result<Vec<String>, DecodeError> {
        self.list(Self::string)
    }

    pub(crate) fn id(&mut self) -> Result<Id, DecodeError> {
        Ok(Id { scheme: self.string()?, id: self.string()? })
    }

    pub(crate) fn acl(&mut self) -> Result<Vec<Acl>, DecodeError> {
        self.list(|reader| Ok(Acl { perms: reader.int()?, id: reader.id()? }))
    }

    pub(crate) fn stat(&mut self) -> Result<Stat, DecodeError> {
        Ok(Stat {
            czxid: self.long()?,
            mzxid: self.long()?,
            ctime: self.long()?,
            mtime: self.long()?,
            version: self.int()?,
            cversion: self.int()?,
            aversion: self.int()?,
            ephemeral_owner: self.long()?,
            data_length: self.int()?,
            num_children: self.int()?,
            pzxid: self.long()?,
        })
    }

    /// The type of the next part of a `multi`, or `None` at its end.
    pub(crate) fn multi_header(&mut self) -> Result<Option<i32>, DecodeError> {
        let (code, done, _error) = (self.int()?, self.bool()?, self.int()?);
        Ok((!done).then_some(code))
    }
}

/// A frame that is being appended to a buffer. Its length is filled in when it is dropped.
#[derive(Debug)]
pub struct Frame<'a> {
    output: &'a mut BytesMut,
    start: usize,
}

impl<'a> Frame<'a> {
    /// Starts an empty frame.
    pub fn new(output: &'a mut BytesMut) -> Self {
        let mut frame = Self { start: output.len(), output };
        frame.int(0);
        frame
    }

    /// Starts a successful reply, whose fields the caller appends from borrowed data.
    pub fn reply(output: &'a mut BytesMut, xid: i32, zxid: i64) -> Self {
        let mut frame = Self::new(output);
        frame.int(xid).long(zxid).int(0);
        frame
    }

    fn append(&mut self, bytes: &[u8]) -> &mut Self {
        self.output.extend_from_slice(bytes);
        self
    }

    fn fill_in(&mut self, position: usize, length: usize) {
        self.output[position..position + 4].copy_from_slice(&saturated(length).to_be_bytes());
    }

    /// Appends a number of 32 bits.
    pub fn int(&mut self, value: i32) -> &mut Self {
        self.append(&value.to_be_bytes())
    }

    /// Appends a number of 64 bits.
    pub fn long(&mut self, value: i64) -> &mut Self {
        self.append(&value.to_be_bytes())
    }

    /// Appends a flag.
    pub fn bool(&mut self, value: bool) -> &mut Self {
        self.append(&[u8::from(value)])
    }

    /// Appends bytes, or null.
    pub fn buffer(&mut self, value: Option<&[u8]>) -> &mut Self {
        match value {
            Some(bytes) => self.int(saturated(bytes.len())).append(bytes),
            None => self.int(-1),
        }
    }

    /// Appends a text.
    pub fn string(&mut self, value: &str) -> &mut Self {
        self.buffer(Some(value.as_bytes()))
    }

    pub(crate) fn list<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> &mut Self,
    ) -> &mut Self {
        let position = self.output.len();
        self.int(0);
        let mut count = 0;
        for item in items {
            write(self, item);
            count += 1;
        }
        self.fill_in(position, count);
        self
    }

    /// Appends a list of texts.
    pub fn strings(&mut self, values: impl IntoIterator<Item = impl AsRef<str>>) -> &mut Self {
        self.list(values, |frame, value| frame.string(value.as_ref()))
    }

    pub(crate) fn id(&mut self, id: &Id) -> &mut Self {
        self.string(&id.scheme).string(&id.id)
    }

    /// Appends an access control list.
    pub fn acl(&mut self, acl: &[Acl]) -> &mut Self {
        self.list(acl, |frame, entry| frame.int(entry.perms).id(&entry.id))
    }

    /// Appends a node's `Stat`.
    pub fn stat(&mut self, stat: &Stat) -> &mut Self {
        self.long(stat.czxid).long(stat.mzxid).long(stat.ctime).long(stat.mtime);
        self.int(stat.version).int(stat.cversion).int(stat.aversion).long(stat.ephemeral_owner);
        self.int(stat.data_length).int(stat.num_children).long(stat.pzxid)
    }

    pub(crate) fn multi_header(&mut self, code: i32, error: i32) -> &mut Self {
        self.int(code).bool(false).int(error)
    }

    pub(crate) fn multi_end(&mut self) -> &mut Self {
        self.int(-1).bool(true).int(-1)
    }
}

impl Drop for Frame<'_> {
    fn drop(&mut self) {
        self.fill_in(self.start, self.output.len() - self.start - 4);
    }
}

fn saturated(length: usize) -> i32 {
    i32::try_from(length).unwrap_or(i32::MAX)
}
