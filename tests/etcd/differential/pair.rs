//! Sends each request to both servers, and collects the differences.

use std::time::Duration;

use serde_json::Value;
use tokio::time::timeout;

use super::normal_form::number;
use super::side::{Protocol, Side};
use crate::etcd::harness::Endpoint;

pub(super) const ANSWER_LIMIT: Duration = Duration::from_mins(1);
/// A test ends at so many differences, because later ones mostly follow from the first.
const DIFFERENCES_MAX: usize = 20;

pub(super) struct Pair {
    pub(super) real: Side,
    pub(super) ours: Side,
    /// The highest revision that etcd has reported.
    pub(super) revision: i64,
    comparisons: usize,
    differences: usize,
}

impl Pair {
    pub(super) async fn connect(real: Endpoint, ours: Endpoint, protocol: Protocol) -> Self {
        let (real, ours) =
            tokio::join!(Side::connect(real, protocol), Side::connect(ours, protocol));
        Self { real, ours, revision: 1, comparisons: 0, differences: 0 }
    }

    /// Returns whether etcd has accepted the request.
    pub(super) async fn call(&mut self, user: Option<&str>, method: &str, request: &Value) -> bool {
        let what = format!("{}: {method} {request}", user.unwrap_or("anonymous"));
        let both = async {
            tokio::join!(
                self.real.call(user, method, request),
                self.ours.call(user, method, request)
            )
        };
        let (real, ours) = timeout(ANSWER_LIMIT, Box::pin(both))
            .await
            .unwrap_or_else(|_| panic!("no answer to {what:.2000}"));
        assert!(!real.is_null(), "etcd has sent nothing for {what:.2000}");
        self.revision = self.revision.max(number(&real["header"]["revision"]));
        self.compare(&what, &real, &ours);
        real["code"].is_null()
    }

    pub(super) fn compare(&mut self, what: &str, real: &Value, ours: &Value) {
        self.comparisons += 1;
        if real != ours {
            self.report(what, real, ours);
        }
    }

    pub(super) fn report(&mut self, what: &str, real: &Value, ours: &Value) {
        let (step, real, ours) = (self.comparisons, real.to_string(), ours.to_string());
        println!("step {step}, {what:.2000}\n  etcd: {real:.2000}\n  ours: {ours:.2000}");
        self.differences += 1;
        assert!(self.differences < DIFFERENCES_MAX, "too many differences");
    }

    pub(super) fn finish(self) {
        println!("{} comparisons, up to revision {}", self.comparisons, self.revision);
        assert_eq!(self.differences, 0, "the differences are printed above");
    }
}
