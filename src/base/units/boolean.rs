//! Booleans in flags, variables and options, as Go spells them.
//!
//! Source: Go standard library, `strconv.ParseBool`.

/// All spellings of true.
pub const TRUE: &[&str] = &["1", "t", "T", "true", "TRUE", "True"];
/// All spellings of false.
pub const FALSE: &[&str] = &["0", "f", "F", "false", "FALSE", "False"];

/// Parses a boolean in any form that Go accepts. Returns `None` for any other text.
pub fn parse(text: &str) -> Option<bool> {
    if TRUE.contains(&text) {
        Some(true)
    } else if FALSE.contains(&text) {
        Some(false)
    } else {
        None
    }
}

/// Whether a variable of Docker Compose, such as `COMPOSE_REMOVE_ORPHANS`, is switched on. Its case and blanks around it
/// don't matter, and a text that is no boolean means false.
///
/// Source: Docker Compose, `utils.StringToBool`.
pub fn is_true_in_any_case(text: &str) -> bool {
    parse(&text.trim().to_ascii_lowercase()) == Some(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_spellings_of_go_are_booleans() {
        for (texts, wanted) in [
            ("1,t,T,true,TRUE,True", Some(true)),
            ("0,f,F,false,FALSE,False", Some(false)),
            (",yes,on,no,2,01,tRUE,fALSE, true,true ", None),
        ] {
            for text in texts.split(',') {
                assert_eq!(parse(text), wanted, "{text:?}");
            }
        }
    }

    #[test]
    fn variables_of_compose_ignore_case_and_are_off_by_default() {
        for (texts, wanted) in [("1,T,true,tRUE, true ", true), (",0,False,yes,on", false)] {
            for text in texts.split(',') {
                assert_eq!(is_true_in_any_case(text), wanted, "{text:?}");
            }
        }
    }
}
