//! Binds an expression to one type of record: looks up all selectors and converts all values, so
//! that testing a record only compares values.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::filter::{self, Condition, Expression, Operator};
use base::go_format::{self, quoted};
use base::limits::{FILTER_PATTERN_BYTES_MAX, FILTER_PATTERNS_MAX};
use base::model::compile_go_regex;

use super::error::FilterError;
use crate::call::Call;
use crate::error::Failure;
use crate::load::offload;

/// Tests whether a record matches.
pub(super) type Predicate<T> = Box<dyn Fn(&T) -> bool + Send + Sync>;

/// Returns the field of a record that has this name in selectors, or `None` if there is no such
/// field.
pub(crate) type Fields<T> = fn(&str) -> Option<Field<T>>;

/// How to read a field. Its type decides which operators it supports, as in Consul.
pub(crate) enum Field<T> {
    /// A string: `==`, `in`, `matches`.
    Text(fn(&T) -> &str),
    /// A string that is computed from the record. Supports the same operators as [`Field::Text`].
    Computed(fn(&T) -> String),
    /// An integer: `==`.
    Integer(fn(&T) -> i64),
    /// A boolean: `==`.
    Bool(fn(&T) -> bool),
    /// A list of strings: `in`, `is empty`.
    Strings(fn(&T) -> &[String]),
    /// A map of strings: `in` and `is empty` test its keys. If the selector continues with a key,
    /// it selects the value of that key, which is a string.
    StringMap(fn(&T) -> &BTreeMap<String, String>),
    /// One or more records. The rest of the selector is looked up among their fields.
    Nested(Nested<T>),
}

/// Binds a condition on a field of a nested record. The number is the position in the selector at
/// which the name of the nested record stands.
pub(super) type Nested<T> = Box<dyn FnOnce(&Condition, usize) -> Result<Predicate<T>, FilterError>>;

/// The filter of a request. Without an expression, all records match.
pub(crate) struct Filter<T> {
    predicate: Option<Predicate<T>>,
    has_patterns: bool,
}

/// The operator that takes a pattern. An expression without this word has no patterns.
const MATCHES: &str = "matches";

impl<T: 'static> Filter<T> {
    /// Parses the filter of a request for records with these fields. An empty expression is
    /// ignored.
    pub(crate) async fn of(call: &Call, fields: Fields<T>) -> Result<Self, Failure> {
        match call.params.get("filter").filter(|text| !text.is_empty()) {
            // Even a short pattern may take long to compile.
            Some(text) if text.contains(MATCHES) => {
                let text = text.to_owned();
                Ok(offload::run(&call.quota, move || Self::parse(&text, fields)).await??)
            }
            Some(text) => Ok(Self::parse(text, fields)?),
            None => Ok(Self { predicate: None, has_patterns: false }),
        }
    }

    /// Parses an expression and binds it to these fields.
    pub(super) fn parse(text: &str, fields: Fields<T>) -> Result<Self, FilterError> {
        let expression = filter::parse(text)?;
        let patterns = patterns(&expression);
        if patterns > FILTER_PATTERNS_MAX {
            let what = format!("{patterns} patterns, more than {FILTER_PATTERNS_MAX}");
            return Err(FilterError::new(0, what));
        }
        Ok(Self { predicate: Some(bind(&expression, fields)?), has_patterns: patterns > 0 })
    }

    /// Call this before testing records. If the expression has patterns, the handler that awaits
    /// this continues on a thread for costly work, because a pattern may take some milliseconds for
    /// each record.
    pub(crate) async fn prepare(&self) {
        if self.has_patterns {
            offload::costly().await;
        }
    }

    /// Whether there is no expression, so that all records match.
    pub(crate) fn keeps_all(&self) -> bool {
        self.predicate.is_none()
    }

    /// Whether this record matches.
    pub(crate) fn keeps(&self, record: &T) -> bool {
        self.predicate.as_ref().is_none_or(|predicate| {
            offload::pause();
            predicate(record)
        })
    }
}

/// The number of patterns in an expression.
fn patterns(expression: &Expression) -> usize {
    match expression {
        Expression::Any(parts) | Expression::All(parts) => parts.iter().map(patterns).sum(),
        Expression::Not(inner) => patterns(inner),
        Expression::Condition(condition) => usize::from(condition.operator == Operator::Matches),
    }
}

fn bind<T: 'static>(
    expression: &Expression,
    fields: Fields<T>,
) -> Result<Predicate<T>, FilterError> {
    let all = |parts: &[Expression]| -> Result<Vec<Predicate<T>>, FilterError> {
        parts.iter().map(|part| bind(part, fields)).collect()
    };
    Ok(match expression {
        Expression::Any(parts) => {
            let parts = all(parts)?;
            Box::new(move |record| parts.iter().any(|part| part(record)))
        }
        Expression::All(parts) => {
            let parts = all(parts)?;
            Box::new(move |record| parts.iter().all(|part| part(record)))
        }
        Expression::Not(inner) => {
            let inner = bind(inner, fields)?;
            Box::new(move |record| !inner(record))
        }
        Expression::Condition(condition) => bind_condition(condition, 0, fields)?,
    })
}

/// Binds a condition to the field that its selector names at position `depth`.
pub(super) fn bind_condition<T: 'static>(
    condition: &Condition,
    depth: usize,
    fields: Fields<T>,
) -> Result<Predicate<T>, FilterError> {
    let field = condition.selector.get(depth).and_then(|name| fields(name));
    let field = field.ok_or_else(|| no_such_field(condition, depth))?;
    if !matches!(field, Field::StringMap(_) | Field::Nested(_)) {
        require_end(condition, depth)?;
    }
    Ok(match field {
        Field::Text(get) => {
            let matches = text_test(condition)?;
            Box::new(move |record| matches(get(record)))
        }
        Field::Computed(get) => {
            let matches = text_test(condition)?;
            Box::new(move |record| matches(&get(record)))
        }
        Field::Integer(get) => {
            let matches = integer_test(condition)?;
            Box::new(move |record| matches(get(record)))
        }
        Field::Bool(get) => {
            let matches = bool_test(condition)?;
            Box::new(move |record| matches(get(record)))
        }
        Field::Strings(get) => {
            let matches = strings_test(condition)?;
            Box::new(move |record| matches(get(record)))
        }
        Field::StringMap(get) if is_last(condition, depth) => {
            let matches = keys_test(condition)?;
            Box::new(move |record| matches(get(record)))
        }
        Field::StringMap(get) => {
            require_end(condition, depth + 1)?;
            let matches = text_test(condition)?;
            let (key, matches_if_missing) = key_below(condition, depth);
            Box::new(move |record| {
                get(record).get(&key).map_or(matches_if_missing, |value| matches(value))
            })
        }
        Field::Nested(nested) => nested(condition, depth)?,
    })
}

/// A field that is a record. Selectors must name one of its fields.
pub(super) fn record<T: 'static, U: 'static>(get: fn(&T) -> &U, fields: Fields<U>) -> Field<T> {
    Field::Nested(Box::new(move |condition, depth| {
        let matches = bind_condition(condition, next_position(condition, depth)?, fields)?;
        Ok(Box::new(move |record| matches(get(record))))
    }))
}

/// A field that is a list of records. It supports `is empty`. If the selector continues with a
/// field of the records, the condition is true if at least one record matches.
pub(super) fn record_list<T: 'static, U: 'static>(
    get: fn(&T) -> &[Arc<U>],
    fields: Fields<U>,
) -> Field<T> {
    Field::Nested(Box::new(move |condition, depth| {
        if is_last(condition, depth) {
            let empty = empty_test(condition)?;
            return Ok(Box::new(move |record| empty(get(record).is_empty())));
        }
        let matches = bind_condition(condition, depth + 1, fields)?;
        Ok(Box::new(move |record| get(record).iter().any(|one| matches(one))))
    }))
}

/// A field that is a map of records: `in` and `is empty` test its keys. A longer selector must name
/// a key, and then a field of the record that has this key.
pub(super) fn record_map<T: 'static, U: 'static>(
    get: fn(&T) -> &BTreeMap<String, U>,
    fields: Fields<U>,
) -> Field<T> {
    Field::Nested(Box::new(move |condition, depth| {
        if is_last(condition, depth) {
            let matches = keys_test(condition)?;
            return Ok(Box::new(move |record| matches(get(record))));
        }
        let matches = bind_condition(condition, next_position(condition, depth + 1)?, fields)?;
        let (key, matches_if_missing) = key_below(condition, depth);
        Ok(Box::new(move |record| get(record).get(&key).map_or(matches_if_missing, &matches)))
    }))
}

/// Whether the selector ends at position `depth`.
fn is_last(condition: &Condition, depth: usize) -> bool {
    depth + 1 == condition.selector.len()
}

/// The position after `depth`. Fails if the selector ends at `depth`, because a record itself can't
/// be compared.
pub(super) fn next_position(condition: &Condition, depth: usize) -> Result<usize, FilterError> {
    if is_last(condition, depth) { Err(wrong_operator(condition)) } else { Ok(depth + 1) }
}

/// Returns the key that follows the name of a map at `depth` in the selector, and whether a record
/// matches if its map doesn't have that key.
///
/// If the key is missing, then as in Consul `==` and `in` are false, `!=` and `not in` are true,
/// and both `matches` and `not matches` are true.
fn key_below(condition: &Condition, depth: usize) -> (String, bool) {
    let key = condition.selector.get(depth + 1).cloned().unwrap_or_default();
    (key, condition.negated || condition.operator == Operator::Matches)
}

/// Fails if the selector continues after a field that has no fields of its own.
pub(super) fn require_end(condition: &Condition, depth: usize) -> Result<(), FilterError> {
    if is_last(condition, depth) { Ok(()) } else { Err(no_such_field(condition, depth + 1)) }
}

/// Consul's error for a selector whose part at `depth` names no field.
pub(super) fn no_such_field(condition: &Condition, depth: usize) -> FilterError {
    let path = condition.selector.get(..=depth).unwrap_or(&condition.selector).join(".");
    FilterError::new(condition.selector_at, format!("Selector {} is not valid", quoted(&path)))
}

/// Consul's error for an operator that the type of the field doesn't support.
pub(super) fn wrong_operator(condition: &Condition) -> FilterError {
    let name = match (condition.operator, condition.negated) {
        (Operator::Equal, false) => "Equal",
        (Operator::Equal, true) => "Not Equal",
        (Operator::In, false) => "In",
        (Operator::In, true) => "Not In",
        (Operator::Empty, false) => "Is Empty",
        (Operator::Empty, true) => "Is Not Empty",
        (Operator::Matches, false) => "Matches",
        (Operator::Matches, true) => "Not Matches",
    };
    let path = quoted(&condition.selector.join("."));
    let what = format!("Invalid match operator {} for selector {path}", quoted(name));
    FilterError::new(condition.selector_at, what)
}

/// Consul's error for a value that can't be converted to the type of the field.
fn invalid_value(condition: &Condition, why: &str) -> FilterError {
    let path = quoted(&condition.selector.join("."));
    let value = quoted(&condition.value);
    let what = format!("Failed to coerce value {value} for selector {path}: {why}");
    FilterError::new(condition.value_at, what)
}

/// Binds a condition on a string.
pub(super) fn text_test(condition: &Condition) -> Result<Predicate<str>, FilterError> {
    let (value, negated) = (condition.value.clone(), condition.negated);
    Ok(match condition.operator {
        Operator::Equal => Box::new(move |text| (text == value) != negated),
        Operator::In => Box::new(move |text| text.contains(&value) != negated),
        Operator::Matches => {
            let pattern = compile_go_regex(&value, FILTER_PATTERN_BYTES_MAX).map_err(|why| {
                let what = format!("Failed to compile regular expression {}", quoted(&value));
                FilterError::new(condition.value_at, format!("{what}: error parsing regexp: {why}"))
            })?;
            Box::new(move |text| pattern.is_match(text) != negated)
        }
        Operator::Empty => return Err(wrong_operator(condition)),
    })
}

/// Binds a condition on an integer.
pub(super) fn integer_test(
    condition: &Condition,
) -> Result<impl Fn(i64) -> bool + use<>, FilterError> {
    if condition.operator != Operator::Equal {
        return Err(wrong_operator(condition));
    }
    let value = go_format::parse_integer(&condition.value)
        .map_err(|why| invalid_value(condition, &why.to_string()))?;
    let negated = condition.negated;
    Ok(move |integer| (integer == value) != negated)
}

/// Binds a condition on a boolean.
pub(super) fn bool_test(
    condition: &Condition,
) -> Result<impl Fn(bool) -> bool + use<>, FilterError> {
    if condition.operator != Operator::Equal {
        return Err(wrong_operator(condition));
    }
    let value = go_format::parse_bool(&condition.value).ok_or_else(|| {
        let why =
            format!("strconv.ParseBool: parsing {}: invalid syntax", quoted(&condition.value));
        invalid_value(condition, &why)
    })?;
    let negated = condition.negated;
    Ok(move |boolean| (boolean == value) != negated)
}

/// Binds a condition on a list that supports only `is empty`. The returned function takes whether
/// the list is empty.
pub(super) fn empty_test(
    condition: &Condition,
) -> Result<impl Fn(bool) -> bool + use<>, FilterError> {
    if condition.operator != Operator::Empty {
        return Err(wrong_operator(condition));
    }
    let negated = condition.negated;
    Ok(move |empty| empty != negated)
}

/// Binds a condition on a list of strings.
fn strings_test(condition: &Condition) -> Result<Predicate<[String]>, FilterError> {
    let (value, negated) = (condition.value.clone(), condition.negated);
    Ok(match condition.operator {
        Operator::In => Box::new(move |strings| strings.contains(&value) != negated),
        Operator::Empty => Box::new(move |strings| strings.is_empty() != negated),
        Operator::Equal | Operator::Matches => return Err(wrong_operator(condition)),
    })
}

/// Binds a condition on the keys of a map.
fn keys_test<U: 'static>(
    condition: &Condition,
) -> Result<Predicate<BTreeMap<String, U>>, FilterError> {
    let (value, negated) = (condition.value.clone(), condition.negated);
    Ok(match condition.operator {
        Operator::In => Box::new(move |map| map.contains_key(&value) != negated),
        Operator::Empty => Box::new(move |map| map.is_empty() != negated),
        Operator::Equal | Operator::Matches => return Err(wrong_operator(condition)),
    })
}
