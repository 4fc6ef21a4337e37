//! Splits the string form of `command` and `entrypoint` into words.
//!
//! No shell runs such a command. Quotes and backslashes work, `$(…)` and backticks stay in one
//! word without being run, and an unquoted operator ends the command.

use super::scalar::is_digits;

/// The words of a command.
pub(crate) struct Words {
    pub(crate) words: Vec<String>,
    /// The operator at which the rest of the text was dropped.
    pub(crate) ended_by: Option<char>,
}

/// Returns `None` if a quote or a parenthesis is unmatched, or the text ends in a backslash.
pub(crate) fn split(text: &str) -> Option<Words> {
    let mut result = Words { words: Vec::new(), ended_by: None };
    let mut word: Option<String> = None;
    // These are the open quote, and the open backtick or parenthesis.
    let (mut quote, mut group) = (None, None);
    let mut chars = text.chars();
    while let Some(mut c) = chars.next() {
        let is_bare = quote.is_none() && group.is_none();
        match c {
            '\\' if quote != Some('\'') => {
                c = match chars.next()? {
                    'n' => '\n',
                    't' => '\t',
                    other => other,
                };
            }
            ' ' | '\t' | '\r' | '\n' if is_bare => {
                result.words.extend(word.take());
                continue;
            }
            '"' | '\'' if group.is_none() && quote.is_none_or(|open| open == c) => {
                quote = quote.xor(Some(c));
                word.get_or_insert_default();
                continue;
            }
            '`' if quote.is_none() && group != Some('(') => group = group.xor(Some(c)),
            '(' if is_bare && word.as_ref().is_some_and(|word| word.ends_with('$')) => {
                group = Some(c);
            }
            ')' if group == Some('(') => group = None,
            '(' | ')' if quote.is_none() && group != Some('`') => return None,
            ';' | '&' | '|' | '<' | '>' if is_bare => {
                // The number in `2>` belongs to the operator.
                word.take_if(|word| c == '>' && is_digits(word));
                result.ended_by = Some(c);
                break;
            }
            _ => {}
        }
        word.get_or_insert_default().push(c);
    }
    result.words.extend(word);
    (quote.is_none() && group.is_none()).then_some(result)
}
