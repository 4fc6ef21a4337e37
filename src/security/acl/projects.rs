//! The rules for single Compose projects, as in `deploy "shop" { policy = "write" }`.
//!
//! They are exact rules of [`Resource::Deploy`]. `deploy = "write"` is the rule for its empty prefix, and amounts to
//! root on all hosts, so no rule for a project can limit it.
//!
//! An agent's default token never gives the right to deploy. For the same reason, a request for tokens or snapshots in
//! a secure cluster must carry its own token.

use std::collections::BTreeMap;

use super::rights::{Denied, Rights};
use super::rules::{Level, Reach, Resource};

impl Rights {
    /// The projects that the token may read or write; `None` if it may deploy anything.
    pub fn projects(&self) -> Option<BTreeMap<&str, Level>> {
        if self.allows(Resource::Deploy, "", Level::Write) {
            return None;
        }
        let all = || self.policies.iter().filter_map(|rules| rules.of(Resource::Deploy));
        let is_denied = all().any(|rules| rules.denies);
        let named = all().flat_map(|rules| rules.below(""));
        let named = named.filter(|(_, reach)| *reach == Reach::Exact && !is_denied);
        let level = |name| {
            let mut levels = [Level::Write, Level::Read].into_iter();
            levels.find(|level| self.allows(Resource::Deploy, name, *level))
        };
        Some(named.filter_map(|(name, _)| Some((name, level(name)?))).collect())
    }

    /// Whether the token has a right to at least one project.
    pub fn has_projects(&self) -> bool {
        self.projects().is_none_or(|own| !own.is_empty())
    }

    /// Fails unless the token has a right to a project, and all rights to projects that it has had `earlier`.
    ///
    /// # Errors
    ///
    /// A text with the token's accessor and the rule that it lacks.
    pub fn require_projects(&self, earlier: Option<&Self>) -> Result<(), Denied> {
        match (self.projects(), earlier.unwrap_or(self).projects()) {
            (Some(own), Some(needed)) if !own.is_empty() => needed
                .into_iter()
                .try_for_each(|(name, level)| self.require(Resource::Deploy, name, level)),
            _ => self.require(Resource::Deploy, "", Level::Write),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::parse::{names_projects, parse};

    const WRITE: &str = r#"deploy "shop" { policy = "write" }"#;
    const READ: &str = r#"{"deploy": {"shop": {"policy": "read"}}}"#;
    const ALL: &str = r#"deploy = "write""#;

    fn rights(policies: &[&str]) -> Rights {
        let policies = policies.iter().map(|text| Arc::new(parse(text).unwrap().whole().unwrap()));
        Rights { policies: policies.collect(), by_default: true, ..Rights::default() }
    }

    #[test]
    fn a_rule_for_a_project_gives_only_that_one() {
        assert_eq!(rights(&[READ, WRITE]).projects(), Some([("shop", Level::Write)].into()));
        assert_eq!(rights(&[READ]).projects(), Some([("shop", Level::Read)].into()));
        assert_eq!(rights(&[READ, ALL]).projects(), None);
        assert!(!rights(&[WRITE, r#"deploy = "deny""#]).has_projects());
        assert!(!Arc::new(rights(&[WRITE])).harmless().has_projects());
        assert!(names_projects(WRITE) && !names_projects(ALL));
    }

    #[test]
    fn a_stream_ends_when_its_token_loses_a_right() {
        for (before, now, lasts) in [
            (READ, WRITE, true),
            (WRITE, ALL, true),
            (WRITE, READ, false),
            (ALL, WRITE, false),
            (READ, "", false),
        ] {
            let result = rights(&[now]).require_projects(Some(&rights(&[before])));
            assert_eq!(result.is_ok(), lasts, "{before} {now}");
        }
    }

    #[test]
    fn rules_that_would_not_hold_are_refused() {
        for text in [
            r#"deploy "" { policy = "write" }"#,
            r#"deploy "Shop" { policy = "write" }"#,
            r#"deploy "shop" { policy = "deny" }"#,
            r#"deploy_prefix "shop" { policy = "write" }"#,
        ] {
            assert!(parse(text).and_then(crate::parse::Parsed::whole).is_err(), "{text}");
        }
    }
}
