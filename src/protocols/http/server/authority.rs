//! Overwrites the `:authority` of etcd's clients before `h2` reads it.
//!
//! The client of etcd 3.4 sends a whole URL there, or the path of a Unix socket. etcd ignores the field,
//! but `h2` resets such a stream, and has no option against that. So once a connection has called one of
//! etcd's gRPC services, the bytes of each authority become letters.
//!
//! gRPC's C library sends the whole list of its endpoints there. Unlike clients of HTTP, it spells out the
//! name of the field instead of using its index. Such an authority becomes letters too, whatever the path is,
//! because older versions send the path after it.
//!
//! This needs no buffer and no decoder of HPACK (RFC 7541). Go begins each block of headers with the
//! method, the scheme, the path and the authority, and a block of another form stays as it is. The
//! new text has the same length on the wire. Decoded it is no longer than the old one, so the server's
//! table of headers keeps every entry that the client's has.

pub(super) const PREFACE_BYTES: usize = 24;
pub(super) const HEADERS: u8 = 1;
/// The flags PADDED and PRIORITY, which put other data before the fields.
const OTHER_DATA: u8 = 0x28;
/// The first bytes of `/etcdserverpb` in HPACK's Huffman code.
pub(super) const SERVICE_PREFIX: &[u8] = &[0x60, 0xa9, 0x24, 0x88, 0x2d, 0x9d, 0xcb, 0x65, 0x71];
/// The name as gRPC's C library sends it, without that code.
pub(super) const SPELLED_NAME: &[u8] = b":authority";
/// The letter `X` in that code.
pub(super) const HUFFMAN_X: u8 = 0xfc;
/// The high bit of a byte marks an index, a Huffman code, or a number that continues.
const HIGH_BIT: u8 = 0x80;

/// Follows the frames that a client of HTTP/2 sends, from the preface on.
pub(super) struct AuthorityRewriter {
    head: [u8; 9],
    head_length: usize,
    /// The remaining bytes of the current frame.
    remaining: usize,
    expected: Expected,
    calls_etcd: bool,
}

/// What the next byte of a frame is.
#[derive(Clone, Copy)]
enum Expected {
    /// The rest of the frame is of no interest.
    Other,
    Field,
    RestOfNumber,
    Length(Role),
    RestOfLength(Text, u8),
    Text(Text),
}

/// What a text in a block of headers is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Name,
    Path,
    /// An authority that becomes letters.
    Overwritten,
    /// Any other value.
    Kept,
}

/// The name or the value of a field.
#[derive(Clone, Copy)]
struct Text {
    role: Role,
    is_huffman: bool,
    remaining: usize,
    /// The part of [`SERVICE_PREFIX`] or [`SPELLED_NAME`] that has yet to come. `None` after a different byte.
    prefix: Option<&'static [u8]>,
}

impl AuthorityRewriter {
    pub(super) fn new() -> Self {
        Self {
            head: [0; 9],
            head_length: 0,
            remaining: PREFACE_BYTES,
            expected: Expected::Other,
            calls_etcd: false,
        }
    }

    /// Takes the next bytes of the connection.
    pub(super) fn rewrite(&mut self, bytes: &mut [u8]) {
        let mut at = 0;
        while at < bytes.len() {
            let mut count = 1;
            if self.remaining == 0 {
                self.read_head(bytes[at]);
            } else if matches!(self.expected, Expected::Other) {
                count = self.remaining.min(bytes.len() - at);
                self.remaining -= count;
            } else {
                self.expected = self.read_field(&mut bytes[at]);
                self.remaining -= 1;
            }
            at += count;
        }
    }

    fn read_head(&mut self, byte: u8) {
        self.head[self.head_length] = byte;
        self.head_length = (self.head_length + 1) % self.head.len();
        if self.head_length == 0 {
            let [high, middle, low, kind, flags, ..] = self.head;
            self.remaining = u32::from_be_bytes([0, high, middle, low]) as usize;
            let has_fields = kind == HEADERS && flags & OTHER_DATA == 0;
            self.expected = if has_fields { Expected::Field } else { Expected::Other };
        }
    }

    fn read_field(&mut self, byte: &mut u8) -> Expected {
        let (is_marked, number) = (*byte & HIGH_BIT != 0, usize::from(*byte & !HIGH_BIT));
        let text = match self.expected {
            Expected::Field => return begin_field(*byte, self.calls_etcd),
            Expected::RestOfNumber if is_marked => return Expected::RestOfNumber,
            Expected::RestOfNumber => return Expected::Field,
            Expected::Length(role) => {
                let text = Text {
                    role,
                    is_huffman: is_marked,
                    remaining: number,
                    prefix: Some(if role == Role::Name { SPELLED_NAME } else { SERVICE_PREFIX }),
                };
                if number == 0x7f {
                    return Expected::RestOfLength(text, 0);
                }
                text
            }
            Expected::RestOfLength(mut text, shift @ ..=14) => {
                text.remaining += number << shift;
                if is_marked {
                    return Expected::RestOfLength(text, shift + 7);
                }
                text
            }
            Expected::Text(mut text) => {
                text.prefix = text.prefix.and_then(|prefix| prefix.strip_prefix(&[*byte]));
                if text.role == Role::Path {
                    self.calls_etcd |= text.prefix.is_some_and(<[u8]>::is_empty);
                } else if text.role == Role::Overwritten {
                    *byte = if text.is_huffman { HUFFMAN_X } else { b'X' };
                }
                Text { remaining: text.remaining - 1, ..text }
            }
            Expected::Other | Expected::RestOfLength(..) => return Expected::Other,
        };
        match text {
            Text { remaining: 1.., .. } => Expected::Text(text),
            Text { role: Role::Name, prefix: Some([]), .. } => Expected::Length(Role::Overwritten),
            Text { role: Role::Name, .. } => Expected::Length(Role::Kept),
            _ => Expected::Field,
        }
    }
}

fn begin_field(byte: u8, calls_etcd: bool) -> Expected {
    match byte {
        // A new size of the table, or an index into it.
        0x3f | 0xff => Expected::RestOfNumber,
        0x20..=0x3e | 0x80..=0xfe => Expected::Field,
        // A new value for an entry of the static table.
        0x41 => Expected::Length(if calls_etcd { Role::Overwritten } else { Role::Kept }),
        0x44 | 0x45 => Expected::Length(Role::Path),
        // A field whose name is spelled out.
        0x00 | 0x10 | 0x40 => Expected::Length(Role::Name),
        _ => Expected::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
        let payload = parts.concat();
        [vec![0, 0, u8::try_from(payload.len()).unwrap(), kind, 4, 0, 0, 0, 1], payload].concat()
    }

    /// Two requests with an authority, and bytes in other places that look like one.
    fn connection(path: &[u8], plain: u8, huffman: u8) -> Vec<u8> {
        [
            vec![b'P'; PREFACE_BYTES],
            frame(4, &[]),
            frame(
                HEADERS,
                &[
                    &[0x83, 0x86, 0x45, 0x8a],
                    path,
                    &[7, 0x41, 2, plain, plain, 0x5f, 3, 0x41, 1, 7],
                ],
            ),
            frame(0, &[&[0x41, 1, 7]]),
            frame(HEADERS, &[&[0x83, 0xff, 0x41, 0x41, 0xff, 3], &[huffman; 130], &[0xbe]]),
        ]
        .concat()
    }

    #[test]
    fn a_list_of_endpoints_becomes_letters() {
        let request = |authority: &[u8]| {
            let before = b"@\x05:path\x13/v3lockpb.Lock/Lock@\x0a:authority\x07";
            let after =
                b"\x83\x86@\x0b:authority2\x01a\0\x05token\x0a:authority@\x02te\x08trailers";
            [vec![b'P'; PREFACE_BYTES], frame(HEADERS, &[before, authority, after])].concat()
        };
        let mut bytes = request(b"a:1,b:2");
        AuthorityRewriter::new().rewrite(&mut bytes);
        assert_eq!(bytes, request(b"XXXXXXX"));
    }

    #[test]
    fn only_the_authorities_of_etcd_clients_change_however_the_bytes_arrive() {
        for (path, plain, huffman) in [(SERVICE_PREFIX, b'X', HUFFMAN_X), (&[0x60; 9][..], b'/', 9)]
        {
            for size in [1, 7, 1000] {
                let (mut bytes, mut rewriter) =
                    (connection(path, b'/', 9), AuthorityRewriter::new());
                bytes.chunks_mut(size).for_each(|chunk| rewriter.rewrite(chunk));
                assert_eq!(bytes, connection(path, plain, huffman));
            }
        }
    }
}
