//! Reads JKS, Java's older format of key stores.
//!
//! The crate `jks` only decrypts the keys. Its reader allocates by the lengths in a file, so a damaged file would end
//! the process. It also gets passwords wrong that are not ASCII.

use bytes::Buf as _;
use jks::common::{
    PRIVATE_KEY_TAG, SUPPORTED_KEY_ALGORITHM_OID, TRUSTED_CERT_TAG, VERSION_01, VERSION_02,
    WHITENER_MESSAGE,
};
use ring::digest::{Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};

use super::formats::{Entries, KeyEntry, StoreError};

pub(super) fn read_jks(content: &[u8], password: &str) -> Result<Entries, StoreError> {
    let password: Vec<_> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let (body, stored) = content.split_at(content.len().saturating_sub(SHA1_OUTPUT_LEN));
    if checksum(body, &password).as_ref() != stored {
        return Err(StoreError::Password);
    }
    Reader(body).entries(&password).ok_or(StoreError::Jks)
}

fn checksum(body: &[u8], password: &[u8]) -> Digest {
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &[password, WHITENER_MESSAGE, body].concat())
}

/// The unread rest of a file.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(mut self, password: &[u8]) -> Option<Entries> {
        let (_magic, version, count) = (self.number()?, self.number()?, self.number()?);
        let mut entries = Entries::default();
        for _ in 0..count {
            let (tag, alias, _created) = (self.number()?, self.text()?, self.0.try_get_u64().ok()?);
            match tag {
                PRIVATE_KEY_TAG => {
                    let encrypted = self.bytes().filter(|key| is_well_formed(key))?;
                    let key = jks::keyprotector::decrypt(encrypted, password, <[u8]>::to_vec).ok();
                    let mut chain = Vec::new();
                    for _ in 0..self.number()? {
                        chain.push(self.certificate(version)?);
                    }
                    entries.keys.insert(alias, KeyEntry { key, chain });
                }
                TRUSTED_CERT_TAG => entries.trusted.push(self.certificate(version)?),
                _ => return None,
            }
        }
        Some(entries)
    }

    fn number(&mut self) -> Option<u32> {
        self.0.try_get_u32().ok()
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        self.0.split_off(..length)
    }

    fn text(&mut self) -> Option<String> {
        let length = usize::from(self.0.try_get_u16().ok()?);
        Some(String::from_utf8_lossy(self.0.split_off(..length)?).into_owned())
    }

    fn certificate(&mut self, version: u32) -> Option<Vec<u8>> {
        if version == VERSION_02 {
            let _type = self.text()?;
        } else if version != VERSION_01 {
            return None;
        }
        self.bytes().map(<[u8]>::to_vec)
    }
}

/// The decryption would panic at a wrong length within an encrypted key.
fn is_well_formed(key: &[u8]) -> bool {
    let algorithm = yasna::parse_der(key, |reader| {
        reader.read_sequence(|fields| {
            let algorithm = fields.next().read_sequence(|parts| {
                let number = parts.next().read_oid()?;
                let _has_parameters = parts.read_optional(|null| null.read_null().and(Ok(true)))?;
                Ok(number)
            })?;
            fields.next().read_bytes().and(Ok(algorithm))
        })
    });
    algorithm.is_ok_and(|number| number.components() == SUPPORTED_KEY_ALGORITHM_OID)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_lengths_under_a_right_checksum_are_errors() {
        let key =
            jks::keyprotector::encrypt(&mut jks::common::SystemRandom, b"key", b"", <[u8]>::to_vec)
                .unwrap();
        let start = b"\xfe\xed\xfe\xed\0\0\0\x02\0\0\0\x01\0\0\0\x01\0\x01a\0\0\0\0\0\0\0\0";
        let length = u32::try_from(key.len()).unwrap().to_be_bytes();
        let chain = b"\0\0\0\x01\0\x05X.509\0\0\0\x01c";
        let body = [&start[..], &length, &key, chain].concat();
        let read = |body: &[u8]| read_jks(&[body, checksum(body, b"").as_ref()].concat(), "");
        let entry = read(&body).unwrap().keys.remove("a").unwrap();
        assert_eq!((entry.key.unwrap(), entry.chain), (b"key".to_vec(), vec![b"c".to_vec()]));

        let lengths = [8, start.len(), start.len() + 7, body.len() - chain.len(), body.len() - 5];
        for index in 0..body.len() {
            assert!(matches!(read(&body[..index]), Err(StoreError::Jks)), "{index}");
            for byte in [0x7f, 0x84, 0xff] {
                let mut damaged = body.clone();
                damaged[index] = byte;
                assert!(read(&damaged).is_err() || !lengths.contains(&index), "{index}");
            }
        }
    }
}
