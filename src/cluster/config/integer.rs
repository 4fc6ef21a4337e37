//! Integers as Go spells them, in the flags of commands and in templates.

/// Parses an integer such as `42`, `0x2a`, `052`, `0o52`, `0b101010` or `1_000`.
///
/// Source: Go standard library, `strconv.ParseInt` with base 0.
///
/// # Errors
///
/// The text is no integer, or the type can't hold it.
pub fn parse_integer<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    let bare = text.strip_prefix(['+', '-']).unwrap_or(text).to_ascii_lowercase();
    let prefixed = [("0x", 16), ("0o", 8), ("0b", 2)]
        .into_iter()
        .find_map(|(prefix, radix)| Some((bare.strip_prefix(prefix)?, radix)));
    let (digits, radix) = prefixed.unwrap_or((&bare, if bare.starts_with('0') { 8 } else { 10 }));
    let is_valid = !digits.contains(['+', '-']) && !bare.split('_').any(str::is_empty);
    let number = i128::from_str_radix(&digits.replace('_', ""), radix).ok().filter(|_| is_valid);
    let number = number.map(|number| if text.starts_with('-') { -number } else { number });
    let number = number.and_then(|number| T::try_from(number).ok());
    number.ok_or_else(|| format!("{text:?} is not a valid number here"))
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
