//! Integers as Go spells them, in the flags of commands and in templates.

/// Parses an integer such as `42`, `0x2a`, `052`, `0o52`, `0b101010` or `1_000`.
///
/// Source: Go standard library, `strconv.ParseInt` with base 0.
///
/// # Errors
///
/// The text is no integer, or the type can't hold it.
pub fn parse_integer<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    let number = base::go_format::parse_integer_into(text);
    number.map_err(|_why| format!("{text:?} is not a valid number here"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_go_are_read() {
        for text in ["42", "+42", "052", "0o52", "0x2a", "0X_2A", "0b101010", "4_2"] {
            assert_eq!(parse_integer(text), Ok(42_u8), "{text}");
        }
        assert_eq!([parse_integer("0"), parse_integer("-0x2a")], [Ok(0), Ok(-42_i8)]);
        for text in ["", "0x", "08", "_1", "1_", "1__0", "--1", "0x+1", "-1", "256", "1.0"] {
            assert!(parse_integer::<u8>(text).is_err(), "{text}");
        }
    }
}
