//! Tests the claims of a login against the selector of a binding rule (pure).

use base::filter::{self, Condition, Expression, FilterError, Operator};
use base::limits::{FILTER_PATTERN_BYTES_MAX, FILTER_PATTERNS_MAX};
use base::model::compile_go_regex;

use super::claims::Identity;

/// Whether the selector matches. All its parts are evaluated, so an invalid one fails with any identity.
pub(super) fn selects(selector: &str, identity: &Identity) -> Result<bool, FilterError> {
    if selector.is_empty() {
        return Ok(true);
    }
    Evaluator { identity, patterns: 0 }.expression(&filter::parse(selector)?)
}

struct Evaluator<'a> {
    identity: &'a Identity,
    patterns: usize,
}

impl Evaluator<'_> {
    fn expression(&mut self, expression: &Expression) -> Result<bool, FilterError> {
        Ok(match expression {
            Expression::Any(parts) => self.each(parts)?.contains(&true),
            Expression::All(parts) => !self.each(parts)?.contains(&false),
            Expression::Not(inner) => !self.expression(inner)?,
            Expression::Condition(condition) => self.condition(condition)? != condition.negated,
        })
    }

    fn each(&mut self, parts: &[Expression]) -> Result<Vec<bool>, FilterError> {
        parts.iter().map(|part| self.expression(part)).collect()
    }

    /// A missing claim equals, contains and matches nothing.
    fn condition(&mut self, condition: &Condition) -> Result<bool, FilterError> {
        let Identity { values, lists } = self.identity;
        let wanted = &condition.value;
        let path: Vec<_> = condition.selector.iter().map(String::as_str).collect();
        Ok(match (path.as_slice(), condition.operator) {
            (["value"], Operator::In) => values.contains_key(wanted),
            (["value"], Operator::Empty) => values.is_empty(),
            (["value", name], Operator::Equal) => values.get(*name) == Some(wanted),
            (["value", name], Operator::In) => {
                values.get(*name).is_some_and(|text| text.contains(wanted))
            }
            (["value", name], Operator::Empty) => values.get(*name).is_none_or(String::is_empty),
            (["value", name], Operator::Matches) => self.matches(condition, values.get(*name))?,
            (["list"], Operator::In) => lists.contains_key(wanted),
            (["list"], Operator::Empty) => lists.is_empty(),
            (["list", name], Operator::In) => {
                lists.get(*name).is_some_and(|list| list.contains(wanted))
            }
            (["list", name], Operator::Empty) => lists.get(*name).is_none_or(Vec::is_empty),
            _ => {
                let what = "expected value.NAME, or list.NAME with \"in\" or \"is empty\"";
                return Err(FilterError::new(condition.selector_at, what));
            }
        })
    }

    fn matches(
        &mut self,
        condition: &Condition,
        claim: Option<&String>,
    ) -> Result<bool, FilterError> {
        let invalid = |what: String| FilterError::new(condition.value_at, what);
        self.patterns += 1;
        if self.patterns > FILTER_PATTERNS_MAX {
            return Err(invalid(format!("more than {FILTER_PATTERNS_MAX} patterns")));
        }
        let pattern = compile_go_regex(&condition.value, FILTER_PATTERN_BYTES_MAX)
            .map_err(|why| invalid(why.to_string()))?;
        Ok(claim.is_some_and(|text| pattern.is_match(text)))
    }
}
