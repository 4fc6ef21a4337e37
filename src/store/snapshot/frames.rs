//! Portolan's files in an archive: a magic line, then frames. Four bytes before each frame have its length.

use std::io::{self, Cursor, Read};

use bytes::{Buf as _, Bytes};

/// Maximum length of a frame in bytes. A longer one would not fit into the log.
const FRAME_BYTES_MAX: usize = base::limits::SPACE_COMMAND_BYTES_MAX;

/// Reads the next frame.
pub(super) fn read_frame(content: &mut impl Read) -> io::Result<Bytes> {
    let mut length = [0; 4];
    content.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::other(format!("a record has more than {FRAME_BYTES_MAX} bytes")));
    }
    let mut frame = vec![0; length];
    content.read_exact(&mut frame)?;
    Ok(frame.into())
}

/// Reads as many bytes as `magic` has, or fewer at the end of the file.
pub(super) fn read_start(content: &mut impl Read, magic: &[u8]) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    content.take(magic.len() as u64).read_to_end(&mut start)?;
    Ok(start)
}

/// Encodes a file while it is read.
pub(super) struct Encoder {
    frames: Box<dyn Iterator<Item = Bytes> + Send>,
    unread: Cursor<Vec<u8>>,
    pause: fn(),
}

impl Encoder {
    pub(super) fn new(
        magic: &[u8],
        frames: impl Iterator<Item = Bytes> + Send + 'static,
        pause: fn(),
    ) -> Self {
        Self { frames: Box::new(frames.fuse()), unread: Cursor::new(magic.to_vec()), pause }
    }
}

impl Read for Encoder {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        (self.pause)();
        if !self.unread.has_remaining() {
            self.unread.set_position(0);
            let bytes = self.unread.get_mut();
            bytes.clear();
            while bytes.len() < into.len()
                && let Some(frame) = self.frames.next()
            {
                bytes.extend(u32::try_from(frame.len()).map_err(io::Error::other)?.to_be_bytes());
                bytes.extend_from_slice(&frame);
            }
        }
        self.unread.read(into)
    }
}
