//! Exchanges a password for a token.

use std::sync::Arc;
use std::time::Duration;

use base::time::wall_millis;
use etcd_proto::Error;
use etcd_proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use etcd_v3::auth::{AuthOperation, TokenDigest};
use etcd_v3::{Applied, Operation};
use ring::digest::{SHA256, digest};
use tonic::Status;

use super::TokenKind;
use super::passwords::random_bytes;
use crate::unavailable::read_failed;
use crate::{Caller, Etcd, kv};

pub(super) fn digest_of(secret: &str) -> TokenDigest {
    digest(&SHA256, secret.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Checks a password against the local replica, and returns an auth revision at which it was correct.
pub(crate) async fn check_password(
    etcd: &Etcd,
    name: &str,
    password: &[u8],
) -> Result<u64, Status> {
    let hash = {
        let keyspace = etcd.v3.read();
        if !keyspace.auth().is_enabled() {
            return Err(Error::AuthNotEnabled.into());
        }
        keyspace.auth().users().get(name).ok_or(Error::AuthFailed)?.password.clone()
    };
    let hash = hash.ok_or_else(|| {
        Status::unknown("auth: authentication failed, password was given for no password user")
    })?;
    if !etcd.passwords.verify(password, hash.clone()).await? {
        tracing::warn!(user = name, "a client of etcd's API has sent a wrong password");
        return Err(Error::AuthFailed.into());
    }
    // A signed token with the revision from before the slow check might be outdated already.
    let keyspace = etcd.v3.read();
    let unchanged =
        keyspace.auth().users().get(name).filter(|user| user.password.as_ref() == Some(&hash));
    Ok(unchanged.map(|_| keyspace.auth().revision()).ok_or(Error::AuthFailed)?)
}

pub(super) async fn authenticate(
    etcd: Arc<Etcd>,
    _: Caller,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Status> {
    let AuthenticateRequest { name, password } = request;
    etcd.v3.barrier().await.map_err(read_failed)?;
    let revision = check_password(&etcd, &name, password.as_bytes()).await?;
    let token = match etcd.settings.auth.tokens.clone() {
        TokenKind::Simple => store_token(&etcd, name, revision).await?,
        TokenKind::Jwt(jwt) => {
            let issue = move || jwt.issue(&name, revision, Duration::from_millis(wall_millis()));
            let token = etcd.passwords.run(issue).await?;
            token.ok_or_else(|| {
                Status::unknown("auth: token signing attempted with verify-only key")
            })?
        }
    };
    let revision = etcd.v3.read().revision();
    Ok(AuthenticateResponse { header: etcd.header(revision), token })
}

/// A simple token is a secret, a dot, and the number of its login.
async fn store_token(etcd: &Arc<Etcd>, name: String, revision: u64) -> Result<String, Status> {
    let secret = format!("{:032x}", u128::from_be_bytes(random_bytes()?));
    let lifetime = etcd.settings.auth.lifetime();
    let login = AuthOperation::Login { name, revision, digest: digest_of(&secret), lifetime };
    let (_, Applied::Auth(number)) = kv::propose(etcd, &Operation::Auth(login)).await? else {
        return Err(Status::internal("the reply doesn't belong to a login"));
    };
    etcd.v3.catch_up().await.map_err(read_failed)?;
    Ok(format!("{secret}.{number}"))
}
