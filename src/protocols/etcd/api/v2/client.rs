//! The sender of a request, and its rights.
//!
//! If v2 has authentication, its own users and roles decide. If only v3 has, etcd leaves v2 open, so that
//! anybody can remove a member. Here v2 is then only for the users of v3 with the role `root`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use etcd_v2::{Access, AccountRefusal, GUEST};
use etcd_v3::auth::Identity;
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{HeaderMap, StatusCode};
use tonic::{Code, Status};

use super::refusal::Refusal;
use crate::auth::{ANONYMOUS_REFUSED, check_password};
use crate::{Connection, Etcd};

const ONLY_FOR_ROOT: &str = "v3 has authentication and v2 has none, so v2 is only for users of v3 with the role root; they can add users of v2 and enable its authentication";

/// What a request needs.
#[derive(Clone, Copy)]
pub(super) enum Need<'a> {
    /// Only that the cluster admits the client.
    Admission,
    Key(Access<'a>),
    Root,
}

enum Credentials {
    None,
    Wrong,
    /// A user of v2, with the hash that its password had.
    V2(String, Bytes),
    V3(Identity),
}

pub(super) struct Client {
    credentials: Credentials,
    has_certificate: bool,
}

impl Client {
    pub(super) async fn identify(
        etcd: &Etcd,
        connection: &Connection,
        headers: &HeaderMap,
    ) -> Result<Self, Status> {
        let accounts = etcd.v2.read().accounts();
        let hash_of = |name: &str| Some(accounts.users.get(name)?.password.clone());
        let basic = headers.get(AUTHORIZATION).filter(|value| !value.is_empty()).map(parse_basic);
        let credentials = match (basic, connection.user(&etcd.settings)) {
            (None, None) => Credentials::None,
            (None, Some(name)) if accounts.enabled => hash_of(&name)
                .map_or(Credentials::None, |hash| Credentials::V2(name.to_string(), hash)),
            (None, Some(name)) => Credentials::V3(Identity::Certificate(name.to_string())),
            (Some(None), _) => Credentials::Wrong,
            (Some(Some((name, password))), _) if accounts.enabled => match hash_of(&name) {
                Some(hash) if etcd.passwords.verify(&password, hash.clone()).await? => {
                    Credentials::V2(name, hash)
                }
                _ => Credentials::Wrong,
            },
            (Some(Some((name, password))), _) => match check_password(etcd, &name, &password).await
            {
                Ok(revision) => Credentials::V3(Identity::Token { name, revision }),
                Err(status) if status.code() == Code::ResourceExhausted => return Err(status),
                Err(_) => Credentials::Wrong,
            },
        };
        Ok(Self { credentials, has_certificate: connection.common_name.is_some() })
    }

    /// The user of v2.
    pub(super) fn user(&self) -> Option<String> {
        match &self.credentials {
            Credentials::V2(name, _) => Some(name.clone()),
            _ => None,
        }
    }

    /// Decides with the present users and roles. A waiting request is checked again for each event.
    pub(super) fn check(&self, etcd: &Etcd, need: Need<'_>) -> Result<(), Refusal> {
        let refused =
            |reason: &str| Err(Refusal::Message(StatusCode::UNAUTHORIZED, reason.to_owned()));
        let is_anonymous = matches!(self.credentials, Credentials::None | Credentials::Wrong);
        if is_anonymous && !self.has_certificate && etcd.refuses_anonymous() {
            return refused(ANONYMOUS_REFUSED);
        }
        let accounts = etcd.v2.read().accounts();
        let allows = |user| match need {
            Need::Key(access) => accounts.allows(user, access),
            Need::Admission | Need::Root => accounts.may_manage(user),
        };
        let is_allowed = match &self.credentials {
            _ if matches!(need, Need::Admission) => true,
            credentials if !accounts.enabled => {
                let identity = if let Credentials::V3(identity) = credentials {
                    identity
                } else {
                    &Identity::Anonymous
                };
                return etcd
                    .v3
                    .read()
                    .auth()
                    .check_admin(identity)
                    .or_else(|_| refused(ONLY_FOR_ROOT));
            }
            Credentials::None => allows(None),
            Credentials::V2(name, hash) => {
                accounts.users.get(name).is_some_and(|user| user.password == hash)
                    && allows(Some(name))
            }
            Credentials::Wrong | Credentials::V3(_) => false,
        };
        if is_allowed { Ok(()) } else { Err(AccountRefusal::Unauthorized.into()) }
    }
}

fn parse_basic(header: &HeaderValue) -> Option<(String, Vec<u8>)> {
    let (scheme, encoded) = header.to_str().ok()?.split_once(' ')?;
    let decoded = STANDARD.decode(encoded).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let mut parts = decoded.splitn(2, |byte| *byte == b':');
    Some((str::from_utf8(parts.next()?).ok()?.to_owned(), parts.next()?.to_vec()))
}

/// Logs what the authentication of v3 means for the clients of v2.
pub(crate) fn report_protection(etcd: &Etcd) {
    let accounts = etcd.v2.read().accounts();
    if !etcd.settings.enable_v2 {
        return;
    }
    if !accounts.enabled {
        tracing::info!("{ONLY_FOR_ROOT}");
    } else if accounts.roles.get(GUEST).is_some_and(|guest| !guest.is_empty()) {
        tracing::warn!(
            "v3 has authentication, but the role guest opens keys of v2 to anonymous clients"
        );
    }
}
