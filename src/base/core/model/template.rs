//! Templates of prepared queries: texts with `${…}` expressions, which are filled in from the
//! requested name.
//!
//! This module supports only the part of Consul's expression language that templates use: a
//! variable, `match` with one argument, a number, or a quoted text. Arithmetic and nested
//! expressions are refused.
//!
//! Source: Consul HTTP API, "Prepared Query Templates".
//!
//! Unlike in Consul, a template's regular expression may compile to at most 1 MiB, which is too little for long
//! repetitions of Unicode classes, such as `\pL{1,63}`. Its groups need distinct names that don't begin with a digit.

use std::collections::BTreeMap;
use std::sync::Arc;

use regex::Regex;

use super::go_regex::compile_go_regex;
use super::prepared::{PreparedQuery, PreparedService};
use crate::limits::{NAME_BYTES_MAX, TEMPLATE_REGEX_BYTES_MAX};

/// A compiled template.
#[derive(Clone, Debug)]
pub struct Template {
    query: Arc<PreparedQuery>,
    regex: Option<Regex>,
}

/// Why a template can't be compiled or filled in. The text says what is wrong and where, as in Consul.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidTemplate(pub String);

impl Template {
    /// [`Self::new`] with a text as its error.
    ///
    /// # Errors
    ///
    /// The text of an [`InvalidTemplate`].
    #[deprecated(note = "use `new`")]
    pub fn compile(query: Arc<PreparedQuery>) -> Result<Self, String> {
        Self::new(query).map_err(|error| error.0)
    }

    /// [`Self::fill`] with a text as its error.
    ///
    /// # Errors
    ///
    /// The text of an [`InvalidTemplate`].
    #[deprecated(note = "use `fill`")]
    pub fn render(&self, name: &str) -> Result<PreparedQuery, String> {
        self.fill(name).map_err(|error| error.0)
    }

    /// Validates all texts of a template by filling them in once, with the template's own name.
    ///
    /// # Errors
    ///
    /// The error says what is wrong and where, with the same text as Consul.
    pub fn new(query: Arc<PreparedQuery>) -> Result<Self, InvalidTemplate> {
        each_text(&query.service, |path, text| match expand(text, &Variables::default()) {
            Err(TemplateError::Syntax) => {
                Err(format!("Bad format '{text}' in Service{path}: parse error: syntax error"))
            }
            Ok(_) | Err(TemplateError::Evaluation(_)) => Ok(String::new()),
        })
        .map_err(InvalidTemplate)?;
        let pattern = &query.template.regexp;
        let compiled = (!pattern.is_empty()).then(|| {
            let compiled = compile_go_regex(pattern, TEMPLATE_REGEX_BYTES_MAX);
            compiled.map_err(|why| format!("Bad Regexp: error parsing regexp: {why}"))
        });
        let template = Self { regex: compiled.transpose().map_err(InvalidTemplate)?, query };
        template.fill(&template.query.name)?;
        Ok(template)
    }

    /// Fills in the template for the requested name. A name may have at most [`NAME_BYTES_MAX`]
    /// bytes, because the result contains the name as often as the texts refer to the name.
    ///
    /// # Errors
    ///
    /// The error says which part cannot be filled in.
    pub fn fill(&self, name: &str) -> Result<PreparedQuery, InvalidTemplate> {
        if name.len() > NAME_BYTES_MAX {
            return Err(InvalidTemplate(format!("the name is longer than {NAME_BYTES_MAX} bytes")));
        }
        let own = &self.query.name;
        let matches = self.regex.as_ref().and_then(|regex| regex.captures(name));
        let part = |part: Option<regex::Match<'_>>| {
            part.map_or(String::new(), |it| it.as_str().to_owned())
        };
        let variables = Variables {
            full: name,
            prefix: own,
            suffix: name.strip_prefix(own.as_str()).unwrap_or(name),
            matches: matches.iter().flat_map(|found| found.iter().map(part)).collect(),
        };
        let mut service = each_text(&self.query.service, |path, text| {
            expand(text, &variables).map_err(|error| {
                let why = match error {
                    TemplateError::Syntax => "parse error: syntax error".to_owned(),
                    TemplateError::Evaluation(why) => why,
                };
                format!("Bad evaluation for '{text}' in Service{path}: {why}")
            })
        })
        .map_err(InvalidTemplate)?;
        if self.query.template.remove_empty_tags {
            service.tags.get_or_insert_default().retain(|tag| !tag.is_empty());
        }
        Ok(PreparedQuery { service, ..PreparedQuery::clone(&self.query) })
    }
}

/// Replaces each text of a query. `change` receives the text's path, as Consul spells it, and the
/// text. It returns the new text.
fn each_text(
    service: &PreparedService,
    mut change: impl FnMut(&str, &str) -> Result<String, String>,
) -> Result<PreparedService, String> {
    let mut new = service.clone();
    new.service = change(".Service", &service.service)?;
    list(".Failover.Datacenters", &mut new.failover.datacenters, &mut change)?;
    list(".IgnoreCheckIDs", &mut new.ignore_check_ids, &mut change)?;
    new.near = change(".Near", &service.near)?;
    list(".Tags", &mut new.tags, &mut change)?;
    map(".NodeMeta", &mut new.node_meta, &mut change)?;
    map(".ServiceMeta", &mut new.service_meta, &mut change)?;
    Ok(new)
}

/// Replaces each text of a list, like [`each_text`].
fn list(
    path: &str,
    texts: &mut Option<Vec<String>>,
    change: &mut impl FnMut(&str, &str) -> Result<String, String>,
) -> Result<(), String> {
    for (position, text) in texts.iter_mut().flatten().enumerate() {
        *text = change(&format!("{path}[{position}]"), text)?;
    }
    Ok(())
}

/// Replaces each value of a map, like [`each_text`].
fn map(
    path: &str,
    texts: &mut Option<BTreeMap<String, String>>,
    change: &mut impl FnMut(&str, &str) -> Result<String, String>,
) -> Result<(), String> {
    for (key, text) in texts.iter_mut().flatten() {
        *text = change(&format!("{path}[{key}]"), text)?;
    }
    Ok(())
}

/// The values of the variables that a template may contain.
#[derive(Default)]
struct Variables<'a> {
    full: &'a str,
    prefix: &'a str,
    suffix: &'a str,
    /// The whole match of the regular expression and its groups. Empty without a match.
    matches: Vec<String>,
}

impl Variables<'_> {
    fn variable(&self, name: &str) -> Option<&str> {
        Some(match name {
            "name.full" => self.full,
            "name.prefix" => self.prefix,
            "name.suffix" => self.suffix,
            // There is only the default segment, which has no name.
            "agent.segment" => "",
            _ => return None,
        })
    }

    /// The group of the regular expression whose number is in `text`. Empty if there is no such
    /// group.
    fn group(&self, text: &str) -> Result<String, String> {
        let whole = text.split_once('.').map_or(text, |(whole, _)| whole);
        let group: i64 = whole.parse().map_err(|_invalid: std::num::ParseIntError| {
            format!("__builtin_StringToInt: strconv.ParseInt: parsing \"{text}\": invalid syntax")
        })?;
        let found = usize::try_from(group).ok().and_then(|group| self.matches.get(group));
        Ok(found.cloned().unwrap_or_default())
    }
}

/// Why a text cannot be filled in.
enum TemplateError {
    /// The text has a syntax error.
    Syntax,
    /// The text uses an unknown variable or function, or wrong arguments. The message says which.
    Evaluation(String),
}

/// Fills in the expressions of a text. `$${` stands for `${`.
fn expand(text: &str, variables: &Variables<'_>) -> Result<String, TemplateError> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find("${") {
        let (before, from) = rest.split_at(at);
        if let Some(before) = before.strip_suffix('$') {
            out.push_str(before);
            out.push_str("${");
            rest = from.strip_prefix("${").unwrap_or_default();
            continue;
        }
        out.push_str(before);
        let mut expression = Expression { text, at: text.len() - from.len() + 2 };
        out.push_str(&expression.value(variables)?);
        expression.expect('}')?;
        rest = expression.rest();
    }
    out.push_str(rest);
    Ok(out)
}

/// Parses one expression of a text from left to right.
struct Expression<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Expression<'a> {
    fn rest(&self) -> &'a str {
        self.text.get(self.at..).unwrap_or_default()
    }

    fn skip_space(&mut self) {
        self.at = self.text.len() - self.rest().trim_start().len();
    }

    fn expect(&mut self, character: char) -> Result<(), TemplateError> {
        if self.accept(character) { Ok(()) } else { Err(TemplateError::Syntax) }
    }

    fn accept(&mut self, character: char) -> bool {
        self.skip_space();
        let there = self.rest().starts_with(character);
        self.at += if there { character.len_utf8() } else { 0 };
        there
    }

    /// Consumes and returns all characters up to the first for which `of_kind` returns false.
    fn word(&mut self, of_kind: fn(char) -> bool) -> &'a str {
        let rest = self.rest();
        let end = rest.find(|character| !of_kind(character)).unwrap_or(rest.len());
        self.at += end;
        rest.get(..end).unwrap_or_default()
    }

    /// Evaluates a variable, a call of `match`, or a literal.
    fn value(&mut self, variables: &Variables<'_>) -> Result<String, TemplateError> {
        self.skip_space();
        let start = self.at;
        let name = self.name();
        if name.is_empty() {
            return self.literal();
        }
        if !self.accept('(') {
            return self.variable(name, start, variables);
        }
        let arguments = self.arguments(variables)?;
        let error =
            |what: String| TemplateError::Evaluation(format!("{}: {what}", self.position(start)));
        if name != "match" {
            return Err(error(format!("unknown function called: {name}")));
        }
        match arguments.as_slice() {
            [argument] => variables.group(argument).map_err(TemplateError::Evaluation),
            others => Err(error(format!("match: expected 1 arguments, got {}", others.len()))),
        }
    }

    fn name(&mut self) -> &'a str {
        if self.rest().starts_with(|character: char| character.is_alphabetic() || character == '_')
        {
            self.word(|character| character.is_alphanumeric() || "._-*:".contains(character))
        } else {
            ""
        }
    }

    fn variable(
        &self,
        name: &str,
        at: usize,
        variables: &Variables<'_>,
    ) -> Result<String, TemplateError> {
        let found = variables.variable(name).map(str::to_owned);
        found.ok_or_else(|| {
            let position = self.position(at);
            TemplateError::Evaluation(format!("{position}: unknown variable accessed: {name}"))
        })
    }

    /// Parses the arguments after an opening bracket: variables and literals. Function calls are a
    /// syntax error.
    fn arguments(&mut self, variables: &Variables<'_>) -> Result<Vec<String>, TemplateError> {
        let mut arguments = Vec::new();
        if self.accept(')') {
            return Ok(arguments);
        }
        loop {
            self.skip_space();
            let start = self.at;
            arguments.push(match self.name() {
                "" => self.literal()?,
                name => self.variable(name, start, variables)?,
            });
            if self.accept(')') {
                return Ok(arguments);
            }
            self.expect(',')?;
        }
    }

    /// Parses a number, or a quoted text without expressions.
    fn literal(&mut self) -> Result<String, TemplateError> {
        if self.accept('"') {
            return self.quoted();
        }
        let sign = if self.accept('-') { "-" } else { "" };
        let digits = self.word(|c| c.is_ascii_digit() || c == '.');
        let number = digits.parse::<f64>().is_ok() && digits.starts_with(|c: char| c != '.');
        if number { Ok(format!("{sign}{digits}")) } else { Err(TemplateError::Syntax) }
    }

    fn quoted(&mut self) -> Result<String, TemplateError> {
        let mut out = String::new();
        let mut characters = self.rest().char_indices();
        while let Some((at, character)) = characters.next() {
            match character {
                '"' if out.contains("${") => return Err(TemplateError::Syntax),
                '"' => {
                    self.at += at + 1;
                    return Ok(out);
                }
                '\\' => match characters.next() {
                    Some((_, 'n')) => out.push('\n'),
                    Some((_, escaped @ ('"' | '\\'))) => out.push(escaped),
                    _ => return Err(TemplateError::Syntax),
                },
                character => out.push(character),
            }
        }
        Err(TemplateError::Syntax)
    }

    /// The line and the column of a position, both counted from 1.
    fn position(&self, at: usize) -> String {
        let before = self.text.get(..at).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        format!("{line}:{column}")
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::model::{Index, PreparedId, PreparedTemplate, TemplateKind};

    fn query(name: &str, service: &str, regexp: &str) -> PreparedQuery {
        let template = PreparedTemplate {
            kind: TemplateKind::NamePrefixMatch,
            regexp: regexp.to_owned(),
            remove_empty_tags: false,
        };
        PreparedQuery {
            id: PreparedId(Uuid::from_u128(1)),
            name: name.to_owned(),
            session: None,
            token: String::new(),
            template,
            service: PreparedService { service: service.to_owned(), ..PreparedService::default() },
            dns_ttl: String::new(),
            dns_ttl_ms: None,
            create: Index(1),
            modify: Index(1),
        }
    }

    fn rendered(service: &str, regexp: &str, name: &str) -> Result<String, String> {
        let template =
            Template::new(Arc::new(query("geo-", service, regexp))).map_err(|error| error.0)?;
        template.fill(name).map(|query| query.service.service).map_err(|error| error.0)
    }

    #[test]
    fn names_and_matches_are_filled_in() {
        const CUT: &str = "^geo-(.*?)-([^-]*)$";
        for (text, want) in [
            ("plain", "plain"),
            ("${name.full}", "geo-db-main"),
            ("a${ name.prefix }b", "ageo-b"),
            ("${name.suffix}${agent.segment}", "db-main"),
            ("${match(1)}.${match(2)}", "db.main"),
            ("${match(0)}|${match(7)}|${match(-1)}", "geo-db-main||"),
            ("${match(\"1\")}${match(2.0)}", "dbmain"),
            ("$${name.full}", "${name.full}"),
            ("$${${name.suffix}", "${db-main"),
            ("${1}${\"x}\\\"\"}$y}", "1x}\"$y}"),
            ("", ""),
        ] {
            assert_eq!(rendered(text, CUT, "geo-db-main").as_deref(), Ok(want), "{text}");
        }
        assert_eq!(rendered("x${match(1)}", CUT, "geo-db").as_deref(), Ok("x"));
        assert_eq!(rendered("x${match(0)}", "", "geo-db").as_deref(), Ok("x"));
        assert_eq!(rendered("${name.suffix}", "", "GEO-db").as_deref(), Ok("GEO-db"));
    }

    /// Go's syntax is not that of the `regex` crate.
    #[test]
    fn regular_expressions_match_as_in_go() {
        for (regexp, name, want) in [
            (r"^geo-\Qa.b\E-(.*)$", "geo-a.b-web", "web"),
            (r"^geo-\Qa.b\E-(.*)$", "geo-axb-web", ""),
            (r"^geo-(\d+)$", "geo-12", "12"),
            (r"^geo-(\d+)$", "geo-\u{661}\u{662}", ""),
            (r"^geo-(\w+)$", "geo-\u{e9}", ""),
            (r"^(\w{1,63})-(\w{1,63})$", "geo-web", "geo"),
            (r"^geo-([\w.-]{1,253})$", "geo-a.b-c", "a.b-c"),
            (r"^geo-(a{,2})$", "geo-a{,2}", "a{,2}"),
        ] {
            assert_eq!(rendered("${match(1)}", regexp, name).as_deref(), Ok(want), "{regexp}");
        }
    }

    #[test]
    fn a_name_that_is_too_long_is_refused() {
        let at = |length: usize| rendered("${name.full}", "", &"n".repeat(length));
        assert_eq!(at(NAME_BYTES_MAX).map(|text| text.len()), Ok(NAME_BYTES_MAX));
        assert_eq!(at(NAME_BYTES_MAX + 1), Err("the name is longer than 512 bytes".to_owned()));
    }

    #[test]
    fn errors_have_consuls_words() {
        let form = |text: &str| {
            format!("Bad format '{text}' in Service.Service: parse error: syntax error")
        };
        let evaluation = |text: &str, why: &str| {
            format!("Bad evaluation for '{text}' in Service.Service: {why}")
        };
        for text in ["${name.full", "${}", "${1+}", "${\"a${name.full}\"}", "${match(1}", "${\"x"] {
            assert_eq!(rendered(text, "", "geo-x"), Err(form(text)), "{text}");
        }
        for (text, why) in [
            ("${nope}", "1:3: unknown variable accessed: nope"),
            ("${match(x)}", "1:9: unknown variable accessed: x"),
            ("${match()}", "1:3: match: expected 1 arguments, got 0"),
            ("${foo(1)}", "1:3: unknown function called: foo"),
            (
                "${match(\"x\")}",
                "__builtin_StringToInt: strconv.ParseInt: parsing \"x\": invalid syntax",
            ),
        ] {
            assert_eq!(rendered(text, "", "geo-x"), Err(evaluation(text, why)), "{text}");
        }
        let bad = rendered("x", "((", "geo-x").unwrap_err();
        assert!(bad.starts_with("Bad Regexp: error parsing regexp: "), "{bad}");
        let huge = rendered("x", "(a{1000}){1000}", "geo-x").unwrap_err();
        assert!(huge.starts_with("Bad Regexp: "), "{huge}");
    }

    #[test]
    fn every_text_is_filled_in_and_empty_tags_are_removed() {
        let texts = |list: &[&str]| Some(list.iter().map(|text| (*text).to_owned()).collect());
        let mut query = query("", "${name.full}", "");
        query.service.tags = texts(&["${match(0)}", "${name.suffix}"]);
        query.service.near = "${name.full}".to_owned();
        query.service.failover.datacenters = texts(&["dc-${name.full}"]);
        query.service.node_meta = Some([("k".to_owned(), "${name.full}".to_owned())].into());
        let render = |query: &PreparedQuery| {
            Template::new(Arc::new(query.clone())).unwrap().fill("web").unwrap().service
        };
        let kept = render(&query);
        assert_eq!(kept.tags, texts(&["", "web"]));
        assert_eq!((kept.near.as_str(), kept.failover.datacenters), ("web", texts(&["dc-web"])));
        assert_eq!(kept.node_meta.unwrap()["k"], "web");
        query.template.remove_empty_tags = true;
        assert_eq!(render(&query).tags, texts(&["web"]));
        query.service.tags = texts(&["a", "${nope}"]);
        let error = Template::new(Arc::new(query)).map(|_| ()).unwrap_err().0;
        assert!(error.contains("in Service.Tags[1]: 1:3: unknown variable"), "{error}");
    }
}
