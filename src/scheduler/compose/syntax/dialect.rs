//! Rewrites three things that Docker's YAML parser accepts and the standard forbids.
//!
//! They are a comment directly after a quote or a bracket, a lone `-` in a list in brackets, as in
//! `[wget, -O, -]`, and `\'` in double quotes. Only a parser can tell them from the same characters
//! in a string, so the text is parsed, corrected at the error, and parsed again. No line moves.

use std::borrow::Cow;

use granit_parser::{ErrorKind, Options, Parser, ScanError, StrInput};

use crate::limits::REPARSED_BYTES_MAX;

pub(super) fn parser(text: &str) -> Parser<'_, StrInput<'_>> {
    let mut options = Options::default();
    options.set_emit_comments(false);
    options.bom_inside_document_as_content = true;
    options.block_scalar_eof_without_line_feed = true;
    Parser::new_from_str_with_options(text, options)
}

/// Returns the text as standard YAML. Other errors stay in it.
pub(super) fn standardize(text: &str) -> Cow<'_, str> {
    let mut text = Cow::Borrowed(text);
    let mut parsed = 0;
    while parsed < REPARSED_BYTES_MAX {
        parsed += text.len();
        let error = parser(&text).find_map(Result::err);
        let Some(corrected) = error.and_then(|error| correct(&text, &error)) else { break };
        text = Cow::Owned(corrected);
    }
    text
}

fn correct(text: &str, error: &ScanError) -> Option<String> {
    let (before, rest) = text.split_at_checked(error.marker().byte_offset()?)?;
    match error.kind() {
        ErrorKind::CommentNotSeparated => Some(format!("{before} #{}", rest.strip_prefix('#')?)),
        ErrorKind::PlainScalarStartsWithDashFlowIndicator => {
            Some(format!("{before}'-'{}", rest.strip_prefix('-')?))
        }
        ErrorKind::UnknownQuotedScalarEscape => {
            let mut chars = rest.char_indices().skip(1);
            while let Some((at, c)) = chars.next().filter(|(_, c)| *c != '"') {
                if c == '\\' && chars.next()?.1 == '\'' {
                    return Some(format!("{before}{}{}", rest.get(..at)?, rest.get(at + 1..)?));
                }
            }
            None
        }
        _ => None,
    }
}
