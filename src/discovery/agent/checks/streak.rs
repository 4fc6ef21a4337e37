//! Thresholds: how many results in a row change the status of a check.

use base::model::CheckStatus;

use super::super::disk::CheckResult;
use super::super::spec::CheckSpec;

/// Counts results in a row. The counters start at their thresholds, so that the first result
/// changes the status at once.
#[derive(Debug)]
pub(super) struct Streak {
    /// The number of results in a row that were passing or a warning.
    good: u32,
    /// The number of critical results in a row.
    bad: u32,
    /// How many good results in a row change the status of the check.
    good_needed: u32,
    /// How many critical results in a row make the check a warning.
    bad_to_warn: u32,
    /// How many critical results in a row make the check critical.
    bad_needed: u32,
}

impl Streak {
    /// Takes the thresholds from the definition of a check.
    pub(super) fn new(spec: &CheckSpec) -> Self {
        let (good, bad) = (spec.success_before_passing, spec.failures_before_critical);
        let bad_to_warn = match spec.failures_before_warning {
            0 => bad,
            own => own,
        };
        Self { good, bad, good_needed: good, bad_to_warn, bad_needed: bad }
    }

    /// Counts a result, and returns the new result of the check if a threshold is reached. `None`
    /// means that the check keeps its present result.
    ///
    /// Source: Consul, "FailuresBeforeWarning".
    pub(super) fn count(&mut self, result: CheckResult) -> Option<CheckResult> {
        match result.status {
            CheckStatus::Passing | CheckStatus::Warning => {
                (self.good, self.bad) = (self.good.saturating_add(1), 0);
                (self.good >= self.good_needed).then_some(result)
            }
            CheckStatus::Critical | CheckStatus::Other(_) => {
                (self.good, self.bad) = (0, self.bad.saturating_add(1));
                if self.bad >= self.bad_needed {
                    Some(result)
                } else if self.bad >= self.bad_to_warn {
                    Some(CheckResult { status: CheckStatus::Warning, ..result })
                } else {
                    None
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_counts_when_there_are_enough_in_a_row() {
        // The results in a row, and the status after each: p is passing, w warning, c critical, and
        // a dot means that the status does not change.
        for (success, warning, failures, results, expected) in [
            (0, 0, 0, "pwcpc", "pwcpc"),
            (1, 0, 1, "pwcpc", "pwcpc"),
            (2, 0, 3, "ppccppcccp", "pp...p..c."),
            (2, 0, 3, "cccpwcpwccc", "ccc.w..w..c"),
            (3, 0, 0, "pccppppw", "pcc..ppw"),
            (0, 1, 3, "pcccc", "pwwcc"),
            (0, 2, 4, "cpccccp", "cp.wwcp"),
        ] {
            let spec = CheckSpec {
                success_before_passing: success,
                failures_before_warning: warning,
                failures_before_critical: failures,
                ..CheckSpec::default()
            };
            let mut streak = Streak::new(&spec);
            let mut seen = String::new();
            for sign in results.chars() {
                let status = match sign {
                    'p' => CheckStatus::Passing,
                    'w' => CheckStatus::Warning,
                    _ => CheckStatus::Critical,
                };
                let counted = streak.count(CheckResult { status, output: String::new() });
                seen.push(counted.map_or('.', |counted| match counted.status {
                    CheckStatus::Passing => 'p',
                    CheckStatus::Warning => 'w',
                    CheckStatus::Critical | CheckStatus::Other(_) => 'c',
                }));
            }
            assert_eq!(seen, expected, "{results}");
        }
    }
}
