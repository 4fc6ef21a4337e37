//! Makes random requests. They use few keys, leases and names, so that they often meet.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

use crate::harness::Rng;

/// At most twelve, because Go's order of equal elements is only defined for so short a list.
const KEYS: [&[u8]; 10] =
    [b"\0", b"a", b"a\0", b"a/1", b"a/2", b"a0", b"b", b"b\xff", b"c", b"\xff\xff"];
const VALUES: [&str; 5] = ["", "1", "10", "2", "\u{e9}\0"];
pub(super) const USERS: [&str; 2] = ["alice", "bob"];
pub(super) const ROLES: [&str; 3] = ["red", "green", "blue"];
/// No lease expires during a test.
const TTLS: [i64; 4] = [100_000, 500_000, 9_000_000_000, 9_000_000_001];

/// A field of bytes in JSON.
pub(super) fn bytes(raw: impl AsRef<[u8]>) -> Value {
    BASE64_STANDARD.encode(raw).into()
}

/// Turns a range into one key where permissions differ on purpose: if it is empty, or a watch without an end.
pub(super) fn avoid_unusual_ranges(request: &mut Value, is_watch: bool) {
    let decode = |field: &Value| BASE64_STANDARD.decode(field.as_str()?).ok();
    if let (Some(key), Some(end)) = (decode(&request["key"]), decode(&request["range_end"])) {
        let is_unusual = if end == b"\0" { is_watch } else { end <= key };
        if is_unusual {
            request["range_end"] = bytes("");
        }
    }
    let inner: Vec<&mut Value> = match request {
        Value::Array(all) => all.iter_mut().collect(),
        Value::Object(fields) => fields.values_mut().collect(),
        _ => Vec::new(),
    };
    for part in inner {
        avoid_unusual_ranges(part, is_watch);
    }
}

/// What a transaction may contain.
#[derive(Clone, Copy, PartialEq)]
enum Mix {
    Reads,
    /// Puts that may keep a value or lease. etcd can crash if such a key was just deleted.
    Puts,
    Deletions,
    /// Only what etcd checks the permissions of.
    Checked,
}

pub(super) struct Requests {
    random: Rng,
    /// The current revision. Most revisions in requests are near it.
    pub(super) revision: i64,
}

impl Requests {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Rng::new(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)), revision: 1 }
    }

    pub(super) fn below(&mut self, bound: usize) -> i64 {
        self.random.below(bound).try_into().unwrap()
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len())]
    }

    fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }

    /// A request for keys or leases. With `has_auth`, it avoids the checks that only Portolan makes.
    pub(super) fn data(&mut self, has_auth: bool) -> (&'static str, Value) {
        let mix = if has_auth {
            Mix::Checked
        } else {
            self.pick(&[Mix::Reads, Mix::Puts, Mix::Deletions, Mix::Deletions])
        };
        match self.below(40) {
            0..11 => ("Put", self.put(Mix::Puts)),
            11..20 => ("Range", self.range()),
            20..22 => ("DeleteRange", self.deletion()),
            22..33 => ("Txn", self.transaction(mix, if has_auth { 0 } else { 2 })),
            33..36 => ("LeaseGrant", json!({"ID": self.lease(), "TTL": self.pick(&TTLS)})),
            36 => ("LeaseRevoke", json!({"ID": self.lease()})),
            37 if !has_auth => ("LeaseKeepAlive", json!({"ID": self.lease()})),
            38 if !has_auth => ("LeaseLeases", json!({})),
            _ => ("LeaseTimeToLive", json!({"ID": self.lease(), "keys": !self.one_in(3)})),
        }
    }

    pub(super) fn compaction(&mut self) -> Value {
        json!({"revision": self.near_revision(), "physical": self.one_in(2)})
    }

    pub(super) fn watch(&mut self) -> Value {
        json!({
            "key": self.key(), "range_end": self.range_end(), "prev_kv": self.one_in(2), "fragment": self.one_in(4),
            "start_revision": self.revision_one_in(2), "watch_id": self.pick(&[0, 0, 0, 3, 40]),
            "filters": self.pick::<&[u8]>(&[&[], &[], &[], &[0], &[1], &[1, 0]]),
        })
    }

    /// A request for users and roles that needs no password, because hashing takes long.
    pub(super) fn administration(&mut self) -> (&'static str, Value) {
        let (user, role) =
            (self.pick(&["alice", "alice", "bob", "bob", "carol"]), self.pick(&ROLES));
        let (key, end) = self.pick(&[
            ("a", ""),
            ("a/", "a0"),
            ("a0", "c"),
            ("b", "\0"),
            ("\0", "b"),
            ("c", "a"),
            ("", ""),
        ]);
        let (key, end) = (bytes(key), bytes(end));
        match self.below(24) {
            0..6 => (
                "RoleGrantPermission",
                json!({"name": role, "perm": {"permType": self.pick(&[0, 1, 2, 2]), "key": key, "range_end": end}}),
            ),
            6..8 => ("RoleRevokePermission", json!({"role": role, "key": key, "range_end": end})),
            8..12 => ("UserGrantRole", json!({"user": user, "role": role})),
            12 => ("UserRevokeRole", json!({"name": user, "role": role})),
            13..16 => ("RoleAdd", json!({"name": role})),
            16 => ("RoleDelete", json!({"role": role})),
            17 => ("UserAdd", json!({"name": user, "options": {"no_password": true}})),
            18 => ("UserDelete", json!({"name": "carol"})),
            19 => ("UserGet", json!({"name": user})),
            20..22 => ("RoleGet", json!({"role": role})),
            _ => (self.pick(&["UserList", "RoleList", "AuthStatus"]), json!({})),
        }
    }

    fn key(&mut self) -> Value {
        if self.one_in(80) { bytes("") } else { bytes(self.pick(&KEYS)) }
    }

    fn range_end(&mut self) -> Value {
        match self.below(4) {
            0 => bytes(""),
            1 => bytes("\0"),
            _ => self.key(),
        }
    }

    fn rare_range_end(&mut self) -> Value {
        if self.one_in(3) { self.range_end() } else { bytes("") }
    }

    fn lease(&mut self) -> i64 {
        self.pick(&[1, 2, -3, i64::MAX])
    }

    fn near_revision(&mut self) -> i64 {
        let span = self.pick(&[5, 15, 60]);
        (self.revision + 2 - self.below(span)).max(0)
    }

    fn revision_one_in(&mut self, times: usize) -> i64 {
        if self.one_in(times) { self.near_revision() } else { 0 }
    }

    fn put(&mut self, mix: Mix) -> Value {
        let [ignore_value, ignore_lease] = [(); 2].map(|()| mix == Mix::Puts && self.one_in(8));
        let value = if ignore_value && !self.one_in(5) { "" } else { self.pick(&VALUES) };
        let lease = if mix != Mix::Checked && self.one_in(3) { self.lease() } else { 0 };
        json!({
            "key": self.key(), "value": bytes(value), "lease": lease, "prev_kv": mix != Mix::Checked && self.one_in(2),
            "ignore_value": ignore_value, "ignore_lease": ignore_lease,
        })
    }

    fn range(&mut self) -> Value {
        let mut range = json!({
            "key": self.key(), "range_end": self.range_end(), "limit": self.pick(&[0, 0, 0, 1, 2, 4, -1]),
            "revision": self.revision_one_in(4), "sort_order": self.pick(&[0, 0, 1, 2]),
            "sort_target": self.pick(&[0, 0, 0, 1, 2, 3, 4]),
            "serializable": self.one_in(3), "keys_only": self.one_in(5), "count_only": self.one_in(8),
        });
        for filter in ["min_mod", "max_mod", "min_create", "max_create"] {
            if self.one_in(10) {
                range[format!("{filter}_revision")] = self.near_revision().into();
            }
        }
        range
    }

    fn deletion(&mut self) -> Value {
        json!({"key": self.key(), "range_end": self.rare_range_end(), "prev_kv": self.one_in(2)})
    }

    fn comparison(&mut self) -> Value {
        let (target, field, operand) = match self.below(5) {
            0 => ("VERSION", "version", self.below(4).into()),
            1 => ("CREATE", "create_revision", self.revision_one_in(2).into()),
            2 => ("MOD", "mod_revision", self.revision_one_in(2).into()),
            3 => ("LEASE", "lease", self.below(3).into()),
            _ => ("VALUE", "value", bytes(self.pick(&VALUES))),
        };
        json!({"key": self.key(), "range_end": self.rare_range_end(), "result": self.below(4), "target": target, field: operand})
    }

    fn transaction(&mut self, mix: Mix, depth: u8) -> Value {
        let compare: Value = (0..self.below(3)).map(|_| self.comparison()).collect();
        let mut branch =
            || (0..self.below(4)).map(|_| self.operation(mix, depth)).collect::<Value>();
        json!({"compare": compare, "success": branch(), "failure": branch()})
    }

    fn operation(&mut self, mix: Mix, depth: u8) -> Value {
        match (self.below(8), mix) {
            (0, _) if depth > 0 => json!({"request_txn": self.transaction(mix, depth - 1)}),
            (0..3, _) | (_, Mix::Reads) => json!({"request_range": self.range()}),
            (3..6, _) | (_, Mix::Puts) => json!({"request_put": self.put(mix)}),
            _ => json!({"request_delete_range": self.deletion()}),
        }
    }
}
