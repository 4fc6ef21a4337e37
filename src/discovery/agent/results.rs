//! Records the results of checks in the registry, and logs their changes.
//!
//! Results come from the checks that this host runs, from clients that renew a TTL check, and from
//! other checks that an alias check follows. A new status is pushed at once. If only the output is
//! new, the push waits for a while, because outputs change often and few readers need them. The
//! first output of a failing check does not wait: a check begins as critical, and this output says why
//! it stays so.

use std::collections::BTreeSet;
use std::time::Duration;

use base::model::{CheckKind, CheckStatus};
use base::time;
use tokio::time::Instant;

use super::bounds;
use super::checks::{alias_result, expired, truncated};
use super::disk::CheckResult;
use super::error::AgentError;
use super::plan::{output_max, span};
use super::registry::{CheckEntry, Registry};
use super::spec::HEALTH_STARTING;

/// What a new result has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResultChange {
    /// Nothing.
    Same,
    /// Only the output.
    Output,
    /// The status.
    Status,
}

/// The time at which a result is recorded, and a random number for the delay of its push.
#[derive(Clone, Copy, Debug)]
pub(super) struct When {
    /// The present time.
    pub(super) now: Instant,
    /// The random number. It decides how long a new output waits before it is pushed.
    pub(super) chance: u64,
}

impl Registry {
    /// Records the result of a check. `who` is the id of the check and the number of its run; a
    /// result of an earlier run is ignored.
    pub(super) fn report(
        &mut self,
        who: (&str, u64),
        result: CheckResult,
        when: When,
    ) -> ResultChange {
        match self.checks.get(who.0) {
            Some(entry) if entry.run == who.1 => self.apply_result(who.0, result, when),
            _ => ResultChange::Same,
        }
    }

    /// Evaluates an alias check of a local service and records the result, like
    /// [`Registry::report`].
    pub(super) fn evaluate_alias(&mut self, who: (&str, u64), when: When) -> ResultChange {
        let Some(entry) = self.checks.get(who.0) else { return ResultChange::Same };
        let how = &entry.spec.how;
        let exists = self.services.contains_key(&how.alias_service);
        // An alias check must not depend on itself.
        let ids = self.of_node.iter().chain(self.checks_of(&how.alias_service));
        let others = ids.filter(|id| *id != who.0).map(|id| &*self.checks[id].shown);
        let mut result = alias_result((&how.alias_node, &how.alias_service), others, exists);
        let fits = result.output.floor_char_boundary(output_max(&entry.spec, self.output_max));
        result.output.truncate(fits);
        self.report(who, result, when)
    }

    /// Makes a TTL check critical, unless a client has renewed it in the meantime.
    pub(super) fn expire(&mut self, who: (&str, u64), when: When) -> ResultChange {
        let Some(entry) = self.checks.get(who.0) else { return ResultChange::Same };
        if entry.runner.as_ref().is_none_or(|runner| !runner.is_due(when.now)) {
            return ResultChange::Same;
        }
        let output = expired(&entry.shown.output);
        self.report(who, CheckResult { status: CheckStatus::Critical, output }, when)
    }

    /// Records the status that a client has sent for a TTL check, and restarts its TTL.
    ///
    /// # Errors
    ///
    /// [`AgentError::NoTtl`] if there is no TTL check with this id.
    pub(super) fn set_ttl_status(
        &mut self,
        id: &str,
        result: CheckResult,
        when: When,
    ) -> Result<ResultChange, AgentError> {
        let entry = self.checks.get(id).filter(|entry| entry.spec.check.kind == CheckKind::Ttl);
        let entry = entry.ok_or_else(|| AgentError::NoTtl(id.to_owned()))?;
        if let Some(runner) = &entry.runner {
            runner.renew(when.now + span(entry.spec.check.definition.ttl_ms, Duration::ZERO));
        }
        let output = truncated(result.output, output_max(&entry.spec, self.output_max));
        Ok(self.apply_result(id, CheckResult { output, ..result }, when))
    }

    /// Records a result, and marks it as pending or schedules its push.
    fn apply_result(&mut self, id: &str, mut result: CheckResult, when: When) -> ResultChange {
        if self.hides_container_output
            && !matches!(result.output.as_str(), "" | HEALTH_STARTING)
            && let Some(hint) = self.checks.get(id).and_then(|entry| entry.spec.output_hint())
        {
            hint.clone_into(&mut result.output);
        }
        let fits = result.output.floor_char_boundary(bounds::CHECK_WORDS_BYTES_MAX);
        result.output.truncate(if self.discard_output { 0 } else { fits });
        let entry = self.checks.get_mut(id).expect("the caller looked it up");
        entry.logged.log(&entry.shown, &result.status, &mut self.log_lines, when.now);
        let service = entry.spec.check.service_id.clone();
        let change = if entry.shown.status != result.status {
            ResultChange::Status
        } else if entry.shown.output != result.output {
            ResultChange::Output
        } else {
            return ResultChange::Same;
        };
        let is_first_reason =
            entry.shown.output.is_empty() && result.status != CheckStatus::Passing;
        entry.set_result(result, when.now);
        if change == ResultChange::Status || is_first_reason || self.output_interval.is_zero() {
            self.pending.results.insert(id.to_owned());
            self.generation += 1;
        } else if entry.output_due.is_none() {
            let spread = time::jitter(self.output_interval, 1, when.chance);
            let due = when.now + self.output_interval / 2 + spread;
            entry.output_due = Some(due);
            self.outputs_due.insert((due, id.to_owned()));
        }
        self.wake_aliases(&service);
        change
    }

    /// Sets whether the outputs of containers' checks are hidden. Those that the catalog has are replaced at once.
    pub(super) fn hide_container_output(&mut self, hides: bool, when: When) -> ResultChange {
        if std::mem::replace(&mut self.hides_container_output, hides) || !hides {
            return ResultChange::Same;
        }
        let private = self.checks.iter().filter(|(_, entry)| entry.spec.output_hint().is_some());
        let private: Vec<_> = private.map(|(id, entry)| (id.clone(), entry.result())).collect();
        for (id, result) in private {
            self.apply_result(&id, result, when);
            self.pending.results.insert(id);
            self.generation += 1;
        }
        ResultChange::Output
    }

    /// The result of a TTL check, which must be written to disk. `None` for all other checks.
    pub(super) fn result_to_store(&self, id: &str) -> Option<CheckResult> {
        let entry = self.checks.get(id)?;
        (entry.spec.check.kind == CheckKind::Ttl).then(|| entry.result())
    }

    /// The services that were critical for longer than one of their checks allows.
    pub(super) fn overdue(&self, now: Instant) -> BTreeSet<String> {
        let is_overdue = |entry: &&CheckEntry| {
            let after = entry.spec.check.definition.deregister_after_ms;
            let bears = span(after, bounds::DEREGISTER_AFTER_MIN);
            after > 0 && entry.critical_since.is_some_and(|since| now - since > bears)
        };
        let overdue = self.checks.values().filter(is_overdue);
        let services = overdue.map(|entry| &entry.spec.check.service_id);
        services.filter(|service| !service.is_empty()).cloned().collect()
    }
}
