//! Keeps an attempt that is repeated from logging the same problem each time.

/// The problem that was logged last.
#[derive(Debug, Default)]
pub struct LastProblem(Option<String>);

impl LastProblem {
    /// Whether this problem differs from the last one, and so must be logged.
    pub fn is_new(&mut self, problem: &str) -> bool {
        let is_new = self.0.as_deref() != Some(problem);
        if is_new {
            self.0 = Some(problem.to_owned());
        }
        is_new
    }

    /// Forgets the last problem after a success, so that it is logged if it comes back.
    pub fn clear(&mut self) {
        self.0 = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_logged_once() {
        let mut last = LastProblem::default();
        assert_eq!(
            ["a", "a", "b", "a"].map(|problem| last.is_new(problem)),
            [true, false, true, true]
        );
        last.clear();
        assert!(last.is_new("a"));
    }
}
