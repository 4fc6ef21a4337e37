//! Fields that were added to a type after its encoding was released.
//!
//! The encoding is positional: it has the values of the fields in their order, and no names. So the first byte of
//! an encoded value, its version, says which fields follow. Version 1 has no added field, and version N has those of
//! all versions up to N. A value is written in the lowest version that has all its fields that are set. So it keeps
//! its released bytes until a new field is used, and equal values have equal bytes on all servers.
//!
//! The version belongs to the whole value, because a field may be deep inside of it, such as in one record of a list.
//! serde can't pass it down to that field, so a thread-local variable does.

use std::cell::Cell;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The version of a value in which no added field is set.
pub(crate) const FIRST_VERSION: u8 = 1;

/// The state of the encoding or decoding that runs on this thread.
#[derive(Clone, Copy)]
struct Pass {
    /// The version of the bytes.
    version: u8,
    /// The highest version among the added fields so far. An encoding counts only those that are set.
    highest: u8,
}

thread_local! {
    static PASS: Cell<Pass> = const { Cell::new(Pass { version: FIRST_VERSION, highest: FIRST_VERSION }) };
}

/// Runs an encoding or a decoding in `version`. Returns its result, and the highest version among the added fields
/// that it has met.
#[inline]
pub(crate) fn in_version<T>(version: u8, work: impl FnOnce() -> T) -> (T, u8) {
    let outer = PASS.replace(Pass { version, highest: FIRST_VERSION });
    let result = work();
    (result, PASS.replace(outer).highest)
}

/// Marks a field that came with `VERSION`: `#[serde(default, with = "Added::<13>")]`.
///
/// The field is unset while it has the default of its type. In JSON it is an ordinary field. Don't combine this with
/// `skip_serializing_if`, which would leave a gap among the positions.
#[derive(Debug)]
pub struct Added<const VERSION: u32>;

impl<const VERSION: u32> Added<VERSION> {
    /// The version as the first byte of an encoding.
    const BYTE: u8 = {
        assert!(VERSION > 1 && VERSION <= 255, "an added field has a version from 2 to 255");
        VERSION.to_le_bytes()[0]
    };

    /// Writes the field if the version of the bytes has it.
    ///
    /// # Errors
    ///
    /// Those of the serializer.
    pub fn serialize<T, S>(value: &T, serializer: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize + Default + PartialEq,
        S: Serializer,
    {
        if serializer.is_human_readable() {
            return value.serialize(serializer);
        }

        // If the version is too low for this field, the codec starts again with the one that is noted here.
        if *value != T::default() {
            Self::note();
        }
        if Self::is_in_bytes() { value.serialize(serializer) } else { serializer.serialize_unit() }
    }

    /// Reads the field if the version of the bytes has it, and returns the default otherwise.
    ///
    /// # Errors
    ///
    /// Those of the deserializer.
    pub fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de> + Default,
        D: Deserializer<'de>,
    {
        if deserializer.is_human_readable() {
            return T::deserialize(deserializer);
        }

        Self::note();
        if Self::is_in_bytes() { T::deserialize(deserializer) } else { Ok(T::default()) }
    }

    fn is_in_bytes() -> bool {
        Self::BYTE <= PASS.get().version
    }

    fn note() {
        let pass = PASS.get();
        PASS.set(Pass { highest: pass.highest.max(Self::BYTE), ..pass });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{CodecError, decode, encode, encode_into};

    /// One record in three releases.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct First {
        port: u8,
        index: u8,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Second {
        port: u8,
        #[serde(default, with = "Added::<13>")]
        weight: u8,
        index: u8,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Third {
        port: u8,
        #[serde(default, with = "Added::<13>")]
        weight: u8,
        index: u8,
        #[serde(default, with = "Added::<15>")]
        zone: Option<u8>,
    }

    fn third(weight: u8, zone: Option<u8>) -> Third {
        Third { port: 80, weight, index: 7, zone }
    }

    #[test]
    fn a_value_has_the_lowest_version_that_keeps_its_fields() {
        for (value, bytes) in [
            (third(0, None), &[1, 80, 7][..]),
            (third(5, None), &[13, 80, 5, 7]),
            (third(0, Some(9)), &[15, 80, 0, 7, 1, 9]),
            (third(5, Some(9)), &[15, 80, 5, 7, 1, 9]),
        ] {
            assert_eq!(encode(&value), bytes);
            assert_eq!(decode::<Third>(bytes).unwrap(), value);
        }
    }

    #[test]
    fn a_field_of_a_later_record_raises_the_version_of_the_whole_list() {
        let list = vec![third(0, None), third(5, None)];
        let mut bytes = vec![99];
        encode_into(&list, &mut bytes);

        assert_eq!(bytes, [99, 13, 2, 80, 0, 7, 80, 5, 7]);
        assert_eq!(decode::<Vec<Third>>(&bytes[1..]).unwrap(), list);
        assert_eq!(encode(&list[0]), [1, 80, 7], "the next value starts at the first version");
    }

    #[test]
    fn a_release_refuses_only_the_fields_that_it_does_not_know() {
        let weighted = encode(&third(5, None));
        assert_eq!(decode::<Second>(&weighted).unwrap(), Second { port: 80, weight: 5, index: 7 });
        assert!(matches!(decode::<First>(&weighted), Err(CodecError::Version(13))));

        let zoned = encode(&third(5, Some(9)));
        assert!(matches!(decode::<Second>(&zoned), Err(CodecError::Version(15))));

        // These bytes would fit the type by chance.
        assert!(matches!(decode::<Second>(&[15, 80, 5, 7]), Err(CodecError::Version(15))));
        assert!(matches!(decode::<Second>(&[0, 80, 7]), Err(CodecError::Version(0))));
    }
}
