//! Writes and reads `state.bin` part by part. In Portolan's format, each frame is a part of a [`Backup`].

use std::io::{BufRead, Cursor, Read as _};
use std::sync::Arc;

use base::codec;
use base::limits::BACKUP_PART_BYTES;
use base::model::{Backup, KvEntry, RESERVED_PREFIX};

use super::archive::ArchiveError;
use super::consul::{self, LeftOut};
use super::frames::{Encoder, read_frame, read_start};

/// The first line of `state.bin`.
pub(super) const MAGIC: &[u8] = b"portolan state 2\n";
/// The number of keys that are split into parts at a time.
const KEYS_AT_ONCE: usize = 16_384;

/// Returns the content of `state.bin` twice, because tar needs the length first.
pub(super) fn encode(mut backup: Backup, pause: fn()) -> [Encoder; 2] {
    let keys = std::mem::take(&mut backup.kv);
    let others: Vec<_> = backup.parts(BACKUP_PART_BYTES).iter().map(codec::to_bytes).collect();
    let with_keys = Arc::new(Backup { kv: keys, ..Backup::default() });
    std::array::from_fn(|_| {
        let with_keys = Arc::clone(&with_keys);
        let groups = (0..).map_while(move |number| {
            with_keys.kv.chunks(KEYS_AT_ONCE).nth(number).map(|keys| parts_of(keys.to_vec()))
        });
        let frames = groups.flatten().map(|part| codec::to_bytes(&part));
        Encoder::new(MAGIC, frames.chain(others.clone()), pause)
    })
}

/// Splits keys into parts that fit into a command.
pub(super) fn parts_of(keys: Vec<KvEntry>) -> Vec<Backup> {
    Backup { kv: keys, ..Backup::default() }.parts(BACKUP_PART_BYTES)
}

/// Reads a state of Portolan or Consul. It passes on the keys of clients, which are the bulk of a large
/// state, and collects all other records.
pub(super) struct StateReader<R> {
    format: Format<R>,
    others: Backup,
}

enum Format<R> {
    Own(R),
    Consul(Box<consul::Reader<std::io::Chain<Cursor<Vec<u8>>, R>>>),
}

impl<R: BufRead> StateReader<R> {
    pub(super) fn new(mut content: R) -> Result<Self, ArchiveError> {
        let start = read_start(&mut content, MAGIC)?;
        let format = if start == MAGIC {
            Format::Own(content)
        } else if consul::is_consul_state(&start) {
            Format::Consul(Box::new(consul::Reader::new(Cursor::new(start).chain(content))?))
        } else {
            return Err(ArchiveError::Foreign);
        };
        Ok(Self { format, others: Backup::default() })
    }

    /// Reads on for a while, and returns the keys of clients that it has found. `None` at the end.
    pub(super) fn next_keys(&mut self) -> Result<Option<Vec<KvEntry>>, ArchiveError> {
        let mut keys = match &mut self.format {
            Format::Own(content) => {
                if content.fill_buf()?.is_empty() {
                    return Ok(None);
                }
                let mut part: Backup = codec::decode(&read_frame(content)?)
                    .map_err(|why| ArchiveError::State(why.to_string()))?;
                let keys = std::mem::take(&mut part.kv);
                self.others.append(part);
                keys
            }
            Format::Consul(reader) => match reader.next_keys()? {
                Some(keys) => keys,
                None => return Ok(None),
            },
        };
        self.others.kv.extend(keys.extract_if(.., |entry| entry.key.starts_with(RESERVED_PREFIX)));
        Ok(Some(keys))
    }

    /// Reads to the end, and returns all records but the keys of clients.
    pub(super) fn finish(mut self) -> Result<(Backup, LeftOut), ArchiveError> {
        while self.next_keys()?.is_some() {}
        let Format::Consul(reader) = self.format else {
            return Ok((self.others, LeftOut::default()));
        };
        let (records, left_out) = reader.finish();
        self.others.append(records);
        Ok((self.others, left_out))
    }
}
