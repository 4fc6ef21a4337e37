//! When a certificate is ordered (pure). Times are seconds since 1970, as in certificates.
//!
//! The limits stay below those of Let's Encrypt: for a name, 5 failures in an hour and 5 certificates in a
//! week; for an account, 300 orders in 3 hours; for a registered domain, 50 new certificates in a week.
//!
//! A certificate is renewed when the CA suggests, or else when a third of its lifetime is left. If the CA is busy or reports a
//! rate limit, the next attempt follows its `Retry-After`. The shortest such pause doubles each time, from a second up to an
//! hour. A rate limit without a time means a pause of three hours.
//!
//! A failed order is repeated after 15 s, 2 minutes and 10 minutes, then after 1, 2, 4 and 8 hours, and then daily. With any CA, one
//! name is limited to 4 failures an hour and 4 certificates a week. With Let's Encrypt, the cluster is also limited to 250 orders in 3
//! hours, and one domain to 45 new names a week.

use std::collections::BTreeMap;

use super::records::{Issued, LETS_ENCRYPT, Name};

/// An hour in seconds.
pub const HOUR: u64 = 3600;
/// A day in seconds.
pub const DAY: u64 = 24 * HOUR;
const WEEK: u64 = 7 * DAY;
/// The pause after the first failure, the second, and so on.
const PAUSES: [u64; 8] = [15, 120, 600, HOUR, 2 * HOUR, 4 * HOUR, 8 * HOUR, DAY];
/// The shortest pause after the authority has named a rate limit, but not its end.
const LIMITED_PAUSE: u64 = 3 * HOUR;
const FAILURES_AN_HOUR_MAX: usize = 4;
const CERTIFICATES_A_WEEK_MAX: usize = 4;
const ORDERS_IN_THREE_HOURS_MAX: usize = 250;
const NEW_NAMES_A_WEEK_MAX: usize = 45;
/// Maximum number of attempts that a record lists. This covers three hours.
const ATTEMPTS_MAX: usize = 16;

impl Name {
    /// When the next attempt may begin.
    pub fn due_at(&self, directory: &str) -> u64 {
        let current =
            self.certificate.as_ref().filter(|certificate| certificate.directory == directory);
        let is_interrupted = self.is_running && self.order.is_some();
        let retry_at = self.retry_at.filter(|_| self.directory == directory);
        let pause = match self.failures.checked_sub(1) {
            _ if is_interrupted || retry_at.is_some() || self.directory != directory => 0,
            None => 0,
            Some(_) if self.is_hurried && !self.is_limited => 0,
            Some(earlier) => {
                let pause = PAUSES.get(earlier as usize).copied().unwrap_or(DAY);
                pause.max(if self.is_limited { LIMITED_PAUSE } else { 0 })
            }
        };
        let after = |times: &[u64], count: usize, span: u64| {
            times.iter().nth_back(count - 1).map_or(0, |at| at + span)
        };
        // A private authority may issue for hours, so that a week has many renewals.
        let span = current.map_or(WEEK, |certificate| certificate.lifetime().min(WEEK));
        let issued = self.issued.get(directory).map_or(&[][..], Vec::as_slice);
        (current.map_or(0, |certificate| certificate.renew_at))
            .max(retry_at.unwrap_or(0))
            .max(after(&self.attempts, 1, pause))
            .max(after(&self.attempts, FAILURES_AN_HOUR_MAX, HOUR))
            .max(after(issued, CERTIFICATES_A_WEEK_MAX, span))
    }

    /// Counts an attempt as failed, until it succeeds.
    pub fn begin(&mut self, directory: &str, now: u64) {
        if self.directory != directory {
            (self.order, self.failures, self.directory) = (None, 0, directory.to_owned());
        }
        self.attempts.push(now);
        self.attempts.drain(..self.attempts.len().saturating_sub(ATTEMPTS_MAX));
        self.failures = self.failures.saturating_add(1);
        (self.is_running, self.is_hurried, self.retry_at) = (true, false, None);
    }

    /// Takes back the last attempt, because the authority has asked for a `pause`. The shortest pause doubles
    /// each time, so that an authority that stays busy is not asked every second.
    pub fn defer(&mut self, pause: u64, now: u64) {
        self.attempts.pop();
        self.failures = self.failures.saturating_sub(1);
        let shortest = 2_u64.saturating_pow(self.deferrals).min(HOUR);
        // A part of the second `now` has passed already.
        self.retry_at = Some(now + 1 + pause.clamp(shortest, WEEK));
        self.deferrals = self.deferrals.saturating_add(1);
    }

    /// Stores the certificate that the last attempt has brought.
    pub fn succeed(&mut self, mut certificate: Issued) {
        let now = certificate.obtained_at;
        self.attempts.pop();
        self.issued.entry(certificate.directory.clone()).or_default().push(now);
        self.issued.retain(|_, times| {
            times.drain(..times.len().saturating_sub(CERTIFICATES_A_WEEK_MAX));
            times.last().is_some_and(|at| at + WEEK > now)
        });
        certificate.plan_renewal(None);
        (self.certificate, self.order, self.error) = (Some(certificate), None, None);
        (self.failures, self.deferrals, self.is_running, self.is_limited) = (0, 0, false, false);
    }

    /// Whether a name without routes has nothing left that a later route could need.
    pub fn is_spent(&self, now: u64) -> bool {
        let mut times = self.attempts.iter().chain(self.issued.values().flatten());
        self.certificate.as_ref().is_none_or(|certificate| certificate.not_after < now)
            && self.retry_at.is_none_or(|at| at < now)
            && times.all(|at| at + WEEK < now)
    }
}

impl Issued {
    /// For how long it is valid.
    pub fn lifetime(&self) -> u64 {
        self.not_after.saturating_sub(self.not_before)
    }

    /// Takes the time that the authority suggests, or else the one when a third of the lifetime is left.
    /// Neither a wrong clock nor a wrong suggestion leads to a renewal right after the last one.
    pub fn plan_renewal(&mut self, suggested: Option<u64>) {
        let lifetime = self.lifetime();
        let wanted = suggested.unwrap_or(self.not_after - lifetime / 3);
        let earliest = self.obtained_at + (lifetime / 3).clamp(10, DAY);
        self.renew_at = wanted.min(self.not_after - lifetime / 6).max(earliest);
    }
}

/// Whether an order for `host` has to wait because of the orders for other names.
pub fn is_crowded(names: &BTreeMap<String, Name>, host: &str, directory: &str, now: u64) -> bool {
    let issued = |name: &Name| name.issued.get(directory).cloned().unwrap_or_default();
    let orders =
        names.values().flat_map(|record| [record.attempts.clone(), issued(record)].concat());
    let is_recent = |name: &Name| issued(name).iter().any(|at| at + WEEK > now);
    let siblings =
        names.iter().filter(|(name, record)| domain(name) == domain(host) && is_recent(record));
    // Renewals don't count against the limit of a domain.
    let is_new = names.get(host).is_none_or(|record| issued(record).is_empty());
    let is_public = directory == LETS_ENCRYPT;
    is_public
        && (orders.filter(|at| at + 3 * HOUR > now).count() >= ORDERS_IN_THREE_HOURS_MAX
            || is_new && siblings.count() >= NEW_NAMES_A_WEEK_MAX)
}

/// A guess at the labels of the registered domain: two, or three for a name like `shop.co.uk`.
fn domain(host: &str) -> Vec<&str> {
    let mut labels: Vec<_> = host.rsplit('.').collect();
    let has_long_suffix = matches!(labels[..], [country, "co" | "com" | "org" | "net" | "ac", ..] if country.len() == 2);
    labels.truncate(if has_long_suffix { 3 } else { 2 });
    labels
}
