//! Encoded answers that identical blocking reads share. If a change wakes a hundred of these reads,
//! their answer is encoded as JSON only once, and compressed only once.
//!
//! Blocking reads of the same query get the same [`Answer`] in memory from the module `replica`. If
//! these reads also want the answer in the same form (see [`form`]), the first read encodes the
//! answer, and the others wait for the bytes.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock, Weak};

use axum::body::Bytes;
use base::limits::{HTTP_ENCODINGS_BYTES_MAX, HTTP_ENCODINGS_MAX};
use base::model::{Answer, Check, Instance, KvEntry, TxnResult};
use parking_lot::Mutex;

use crate::params::Params;

/// Parameters that only change the form of an answer. If a request has a parameter that is neither
/// here nor in `READ_PARAMETERS`, its encoding is not shared, because the encoding may depend on
/// more than the answer.
const FORM_PARAMETERS: [&str; 8] =
    ["pretty", "tag", "passing", "keys", "recurse", "separator", "seperator", "filter"];
/// Parameters that say how to read, and do not change the form of the answer.
const READ_PARAMETERS: [&str; 9] =
    ["index", "wait", "stale", "consistent", "leader", "cached", "max_stale", "dc", "token"];

/// The shared encodings, the oldest first. There are at most [`HTTP_ENCODINGS_MAX`] encodings, with
/// about [`HTTP_ENCODINGS_BYTES_MAX`] bytes altogether. When an encoding is added, the encodings of
/// dropped answers are removed.
#[derive(Debug, Default)]
pub(crate) struct Encodings(Mutex<VecDeque<SharedEncoding>>);

#[derive(Debug)]
struct SharedEncoding {
    /// Identifies the answer by its address. No other answer can get this address while this `Weak`
    /// exists.
    answer: Weak<Answer>,
    form: String,
    encoded: Arc<Encoded>,
}

/// An encoded answer. The first request that needs the bytes makes them, and other requests wait
/// for the bytes.
#[derive(Debug, Default)]
pub(crate) struct Encoded {
    plain: OnceLock<Bytes>,
    packed: OnceLock<Bytes>,
}

impl Encodings {
    /// Finds or adds the encoding of an answer in a form.
    pub(crate) fn of(&self, answer: &Arc<Answer>, form: &str) -> Arc<Encoded> {
        let mut shared = self.0.lock();
        let same = |one: &&SharedEncoding| {
            Weak::as_ptr(&one.answer) == Arc::as_ptr(answer) && one.form == form
        };
        if let Some(found) = shared.iter().find(same) {
            return Arc::clone(&found.encoded);
        }
        shared.retain(|one| one.answer.strong_count() > 0);
        let mut bytes: usize = shared.iter().map(|one| one.encoded.bytes()).sum();
        while shared.len() >= HTTP_ENCODINGS_MAX || bytes > HTTP_ENCODINGS_BYTES_MAX {
            let Some(oldest) = shared.pop_front() else { break };
            bytes = bytes.saturating_sub(oldest.encoded.bytes());
        }
        let encoded = Arc::new(Encoded::default());
        let answer = Arc::downgrade(answer);
        shared.push_back(SharedEncoding {
            answer,
            form: form.to_owned(),
            encoded: Arc::clone(&encoded),
        });
        encoded
    }
}

impl Encoded {
    /// The bytes without compression. Also returns whether this call made them.
    pub(crate) fn plain(&self, make: impl FnOnce() -> Bytes) -> (Bytes, bool) {
        let mut made = false;
        let bytes = self.plain.get_or_init(|| {
            made = true;
            make()
        });
        (bytes.clone(), made)
    }

    /// The compressed bytes. Only the first call compresses them, with `pack`.
    pub(crate) fn packed(&self, pack: impl FnOnce() -> Bytes) -> Bytes {
        self.packed.get_or_init(pack).clone()
    }

    /// The length of the plain and the compressed bytes together.
    fn bytes(&self) -> usize {
        [&self.plain, &self.packed].into_iter().filter_map(OnceLock::get).map(Bytes::len).sum()
    }
}

/// The form in which a request wants its answer: its path and the parameters that change the form.
/// Requests with the same answer and the same form get the same bytes.
///
/// Returns `None` if the request cannot share its encoding: if the request is no blocking read, or
/// has a parameter that is in neither of the two lists above.
pub(crate) fn form(route: &str, rest: &str, params: &Params) -> Option<String> {
    params.get("index")?;
    // Lengths are included, so that no value can look like another parameter.
    let mut form = format!("{}:{route}{rest}", rest.len());
    for (name, value) in params.iter() {
        if READ_PARAMETERS.contains(&name) {
            continue;
        }
        if !FORM_PARAMETERS.contains(&name) {
            return None;
        }
        form.extend(["\n", name, "=", &value.len().to_string(), ":", value]);
    }
    Some(form)
}

/// The estimated size of a record as JSON, in bytes, without its longest texts.
const RECORD_BYTES: usize = 512;
/// The estimated size of a key as JSON, in bytes, without its name and value.
const KEY_BYTES: usize = 128;
/// How many records of a long answer are examined to estimate the size of all.
const SAMPLE: usize = 1_000;

/// Estimates how many bytes an answer has as JSON. Costs little, however long the answer is.
pub(crate) fn estimate(answer: &Answer) -> usize {
    let key = |entry: &KvEntry| KEY_BYTES + entry.key.len() + entry.value.len() / 3 * 4;
    let check = |check: &Check| RECORD_BYTES + check.output.len();
    let instance =
        |one: &Instance| RECORD_BYTES + one.checks.iter().map(|one| check(one)).sum::<usize>();
    match answer {
        Answer::Kv(all) | Answer::KvChanges { written: all, .. } => of_all(all, |entry| key(entry)),
        Answer::Names(all) => of_all(all, |name| name.len() + 3),
        Answer::ServiceTags(all) => all
            .iter()
            .flat_map(|(name, tags)| tags.iter().chain([name]))
            .map(|text| text.len() + 64)
            .sum(),
        Answer::Instances(all) => of_all(all, instance),
        Answer::Checks(all) => of_all(all, |one| check(one)),
        Answer::Sessions(all) => all.len() * RECORD_BYTES,
        Answer::Nodes(all) => all.len() * RECORD_BYTES,
        Answer::Prepared(all) => all.len() * RECORD_BYTES,
        Answer::Coordinates(all) => all.len() * RECORD_BYTES,
        Answer::NodeServices(found) => {
            found.as_ref().map_or(0, |found| found.services.len() * RECORD_BYTES)
        }
        Answer::Executed(Ok(found)) => of_all(&found.instances, instance),
        Answer::Txn(Ok(results)) => of_all(results, |result| match result {
            TxnResult::Kv { entry, .. } => key(entry),
            _ => RECORD_BYTES,
        }),
        Answer::Backup(backup) => {
            let records = backup.nodes.len() + backup.services.len() + backup.checks.len();
            of_all(&backup.kv, key) + records * RECORD_BYTES
        }
        Answer::Txn(Err(_))
        | Answer::Executed(Err(_))
        | Answer::Resolved(_)
        | Answer::Autopilot(_) => RECORD_BYTES,
    }
}

/// The sum of `bytes` over all records. For a long list, the sum is estimated from about `SAMPLE`
/// records.
fn of_all<T>(all: &[T], bytes: impl Fn(&T) -> usize) -> usize {
    let step = all.len() / SAMPLE + 1;
    all.iter().step_by(step).map(bytes).sum::<usize>() * step
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer() -> Arc<Answer> {
        Arc::new(Answer::Names(Vec::new()))
    }

    #[test]
    fn the_same_answer_in_the_same_form_is_encoded_once() {
        let encodings = Encodings::default();
        let (one, two) = (answer(), answer());
        let encode = |answer: &Arc<Answer>, form: &str, text: &'static str| {
            encodings.of(answer, form).plain(|| Bytes::from_static(text.as_bytes()))
        };
        assert_eq!(encode(&one, "f", "a"), ("a".into(), true));
        assert_eq!(encode(&one, "f", "b"), ("a".into(), false));
        assert_eq!(encode(&one, "g", "c"), ("c".into(), true));
        assert_eq!(encode(&two, "f", "d"), ("d".into(), true));
        drop(one);
        encode(&answer(), "f", "e");
        assert_eq!(encodings.0.lock().len(), 2, "the encoding of a dropped answer is removed");
    }

    #[test]
    fn neither_number_nor_bytes_grow_without_bound() {
        let encodings = Encodings::default();
        let answers: Vec<_> = (0..HTTP_ENCODINGS_MAX + 10).map(|_| answer()).collect();
        for answer in &answers {
            encodings.of(answer, "f");
        }
        assert_eq!(encodings.0.lock().len(), HTTP_ENCODINGS_MAX);
        let large = Bytes::from(vec![0; HTTP_ENCODINGS_BYTES_MAX / 2]);
        for answer in &answers[..4] {
            encodings.of(answer, "g").plain(|| large.clone());
        }
        let held: usize = encodings.0.lock().iter().map(|one| one.encoded.bytes()).sum();
        assert!(held <= HTTP_ENCODINGS_BYTES_MAX + large.len(), "{held}");
    }

    #[test]
    fn only_parameters_that_change_the_form_make_a_difference() {
        let form = |query: &str| form("/r/", "a", &Params::parse(Some(query)).unwrap());
        assert_eq!(form("index=1&wait=5s&stale"), form("index=2&wait=1m"));
        assert_ne!(form("index=1&tag=a"), form("index=1&tag=b"));
        assert_ne!(form("index=1&pretty"), form("index=1"));
        assert_ne!(form("index=1&tag=a&passing="), form("index=1&tag=a%0Apassing="));
        assert_ne!(form("index=1&tag=a&passing=1"), form("index=1&tag=a%0Apassing=1"));
        for alone in ["", "pretty", "index=1&near=n1", "index=1&node-meta=a:b"] {
            assert_eq!(form(alone), None, "{alone}");
        }
    }
}
