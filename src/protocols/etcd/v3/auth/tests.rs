//! Tests of permissions and tokens. After each operation, the changed rows must give the same state.

use std::collections::BTreeMap;
use std::time::Duration;

use base::model::ClusterTime;
use etcd_proto::Error;

use super::{Auth, AuthOperation, Change, Identity, Permission};

const LIFETIME: Duration = Duration::from_millis(100);
const DIGEST: [u8; 32] = [7; 32];

fn apply(auth: &mut Auth, operation: AuthOperation, now: u64) -> Result<u64, Error> {
    let mut changes: Vec<_> =
        auth.rows().into_iter().map(|(name, value)| (name, Some(value))).collect();
    let reply = auth.apply(operation, ClusterTime(now), &mut changes);
    let mut loaded = Auth::default();
    for (name, value) in BTreeMap::from_iter(changes) {
        if let Some(value) = value {
            loaded.load(&name, &value).unwrap();
        }
    }
    assert_eq!(loaded, *auth);
    reply
}

fn change(auth: &mut Auth, change: Change) -> Result<u64, Error> {
    apply(auth, AuthOperation::Change(Identity::Certificate("root".into()), change), 0)
}

fn enabled() -> Auth {
    let mut auth = Auth::default();
    for step in [
        Change::AddUser("root".into(), None),
        Change::GrantRole("root".into(), "root".into()),
        Change::Enable,
        Change::AddUser("ann".into(), Some("hash".into())),
    ] {
        change(&mut auth, step).unwrap();
    }
    auth
}

fn login(auth: &Auth) -> AuthOperation {
    AuthOperation::Login {
        name: "ann".into(),
        revision: auth.revision(),
        digest: DIGEST,
        lifetime: LIFETIME,
    }
}

#[test]
fn roles_cover_a_range_only_without_gaps() {
    let mut auth = enabled();
    for role in ["one", "two"] {
        change(&mut auth, Change::AddRole(role.into())).unwrap();
        change(&mut auth, Change::GrantRole("ann".into(), role.into())).unwrap();
    }
    for (role, kind, key, end) in [
        ("one", 0, "b", "d"),
        ("one", 0, "c", ""),
        ("two", 2, "d", "f"),
        ("one", 0, "f", ""),
        ("two", 1, "x", "\0"),
        ("two", 9, "a", "z"),
    ] {
        let permission = Permission { kind, key: key.into(), range_end: end.into() };
        change(&mut auth, Change::GrantPermission(role.into(), Some(permission))).unwrap();
    }
    let ann = Identity::Certificate("ann".into());
    for (key, end, read, write) in [
        ("a", "", false, false),
        ("cc", "", true, false),
        ("b", "f\0", true, false),
        ("b", "g", false, false),
        ("d", "f", true, true),
        ("d", "\0", false, false),
        ("y", "\0", false, true),
        ("", "\0", false, false),
    ] {
        assert_eq!(
            auth.check_read(&ann, key.as_bytes(), end.as_bytes()).is_ok(),
            read,
            "{key} {end}"
        );
        assert_eq!(
            auth.check_write(&ann, key.as_bytes(), end.as_bytes()).is_ok(),
            write,
            "{key} {end}"
        );
    }
    assert_eq!(Auth::import(auth.export()).roles(), auth.roles());
    change(&mut auth, Change::DeleteRole("two".into())).unwrap();
    assert_eq!(auth.check_read(&ann, b"b", b"f"), Err(Error::PermissionDenied));
    assert_eq!(
        apply(&mut auth, AuthOperation::Change(ann, Change::Disable), 0),
        Err(Error::PermissionDenied)
    );
}

#[test]
fn renewed_token_expires_at_its_new_deadline() {
    let mut auth = enabled();
    assert_eq!(apply(&mut auth, login(&enabled()), 0), Ok(1));
    apply(&mut auth, AuthOperation::RenewToken(DIGEST, LIFETIME), 50).unwrap();
    apply(&mut auth, AuthOperation::ExpireTokens, 149).unwrap();
    assert_eq!(auth.due(ClusterTime(149)), None);
    let expiry = auth.due(ClusterTime(150)).unwrap();
    apply(&mut auth, expiry, 150).unwrap();
    apply(&mut auth, AuthOperation::RenewToken(DIGEST, LIFETIME), 151).unwrap();
    assert_eq!(auth.token(&DIGEST), None);
}

#[test]
fn changed_user_ends_tokens_and_logins_in_flight() {
    for step in [
        Change::ChangePassword("ann".into(), "new".into()),
        Change::DeleteUser("ann".into()),
        Change::Disable,
    ] {
        let mut auth = enabled();
        let login = login(&auth);
        apply(&mut auth, login.clone(), 0).unwrap();
        change(&mut auth, step).unwrap();
        assert!(apply(&mut auth, login, 0).is_err());
        assert_eq!(auth.token(&DIGEST), None);
    }
}

#[test]
fn restore_ends_all_tokens() {
    let mut auth = enabled();
    apply(&mut auth, login(&enabled()), 0).unwrap();
    let root = Identity::Jwt { name: "root".into(), revision: auth.revision() };
    assert_eq!(auth.check_admin(&root), Ok(()));
    auth.restore(&enabled(), &mut Vec::new());
    assert!(!auth.has_deadlines());
    assert_eq!(auth.check_admin(&root), Err(Error::InvalidAuthToken));
    assert_eq!(auth.check_read(&root, b"a", b""), Err(Error::AuthOldRevision));
}

#[test]
fn oversized_role_is_refused() {
    assert_eq!(
        change(&mut enabled(), Change::AddRole("r".repeat(2 << 20))),
        Err(Error::RequestTooLarge)
    );
}
