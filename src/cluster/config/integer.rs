//! Integers in the flags of commands.

/// A text that is no integer, or one that is too large or too small for its flag.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid number here")]
pub struct InvalidInteger(String);

/// Parses an integer as Go spells it, such as `42`, `0x2a`, `052`, `0o52`, `0b101010` or `1_000`.
///
/// # Errors
///
/// The text is no integer, or the type can't hold it.
pub fn read_integer<T: TryFrom<i128>>(text: &str) -> Result<T, InvalidInteger> {
    base::go_format::parse_integer_into(text).map_err(|_why| InvalidInteger(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_go_are_read() {
        for text in ["42", "+42", "052", "0o52", "0x2a", "0X_2A", "0b101010", "4_2"] {
            assert_eq!(read_integer(text), Ok(42_u8), "{text}");
        }
        assert_eq!([read_integer("0"), read_integer("-0x2a")], [Ok(0), Ok(-42_i8)]);
        for text in ["", "0x", "08", "_1", "1_", "1__0", "--1", "0x+1", "-1", "256", "1.0"] {
            assert!(read_integer::<u8>(text).is_err(), "{text}");
        }
    }
}
