//! Finds the user of a call from its token or its certificate.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::time::wall_seconds;
use etcd_proto::Error;
use etcd_v3::Operation;
use etcd_v3::auth::{AuthOperation, Identity, TokenDigest};
use parking_lot::Mutex;
use tonic::Status;

use super::login::digest_of;
use super::{Jwt, TokenKind};
use crate::unavailable::read_failed;
use crate::{Caller, Etcd};

pub(crate) const ANONYMOUS_REFUSED: &str = "this cluster requires tokens, so a client of etcd needs a user or a certificate; set etcd.allow_anonymous to admit all clients, or to create the first user";

/// The tokens that this server is renewing.
#[derive(Default)]
pub(crate) struct Renewals(Mutex<BTreeSet<TokenDigest>>);

/// The identity that operations carry. While authentication is off, an invalid token is ignored.
pub(crate) async fn identify(etcd: &Arc<Etcd>, caller: &Caller) -> Result<Identity, Status> {
    if let Some(token) = &caller.token {
        let identity = match &etcd.settings.auth.tokens {
            TokenKind::Simple => of_simple_token(etcd, token).await?,
            TokenKind::Jwt(jwt) => of_signed_token(etcd, jwt, token).await?,
        };
        if etcd.v3.read().auth().is_enabled() {
            return Ok(identity.ok_or(Error::InvalidAuthToken)?);
        }
    }
    Ok(caller
        .common_name
        .as_deref()
        .map_or(Identity::Anonymous, |name| Identity::Certificate(name.to_owned())))
}

/// Refuses a caller without the role `root`. It needs no leader.
pub(crate) async fn require_admin(etcd: &Arc<Etcd>, caller: &Caller) -> Result<(), Status> {
    let identity = identify(etcd, caller).await?;
    Ok(etcd.v3.read().auth().check_admin(&identity)?)
}

/// Refuses an anonymous caller of the method at `path`, where the cluster requires tokens.
pub(crate) async fn admit(etcd: &Arc<Etcd>, caller: &Caller, path: &str) -> Result<(), Status> {
    let is_open = || path == "/etcdserverpb.Auth/Authenticate" || path.starts_with("/grpc.health.");
    if !etcd.refuses_anonymous() || caller.has_certificate || is_open() {
        return Ok(());
    }
    let identity = identify(etcd, caller).await?;
    let keyspace = etcd.v3.read();
    if !keyspace.auth().is_enabled() {
        return Err(Status::permission_denied(ANONYMOUS_REFUSED));
    }
    Ok(keyspace.auth().user_of(&identity).map(drop)?)
}

async fn of_signed_token(etcd: &Etcd, jwt: &Jwt, token: &str) -> Result<Option<Identity>, Status> {
    let Some((name, revision)) = jwt.verify(token, wall_seconds()) else { return Ok(None) };
    let is_behind = {
        let keyspace = etcd.v3.read();
        // Turning authentication on doesn't raise the revision.
        (keyspace.auth().revision(), keyspace.auth().is_enabled()) < (revision, true)
    };
    if is_behind {
        etcd.v3.barrier().await.map_err(read_failed)?;
    }
    Ok(Some(Identity::Jwt { name, revision }))
}

async fn of_simple_token(etcd: &Arc<Etcd>, token: &str) -> Result<Option<Identity>, Status> {
    let (secret, number) = token.split_once('.').unwrap_or_default();
    let Ok(number) = number.parse::<u64>() else { return Ok(None) };
    if etcd.v3.read().auth().logins() < number {
        etcd.v3.barrier().await.map_err(read_failed)?;
    }
    let digest = digest_of(secret);
    let (token, revision) = {
        let keyspace = etcd.v3.read();
        (keyspace.auth().token(&digest).cloned(), keyspace.auth().revision())
    };
    let Some(token) = token else { return Ok(None) };
    let is_due = token.deadline < etcd.v3.now().after(etcd.settings.auth.renewal_threshold());
    if is_due && etcd.token_renewals.0.lock().insert(digest) {
        etcd.tasks.spawn_until_shutdown(renew(Arc::clone(etcd), digest));
    }
    Ok(Some(Identity::Token { name: token.user, revision }))
}

/// Runs in the background, so that a serializable read needs no leader. After a failure, the next use retries.
async fn renew(etcd: Arc<Etcd>, digest: TokenDigest) {
    let renewal = AuthOperation::RenewToken(digest, etcd.settings.auth.lifetime());
    if etcd.v3.write(Operation::Auth(renewal).encode()).await.is_ok() {
        drop(etcd.v3.catch_up().await);
    }
    etcd.token_renewals.0.lock().remove(&digest);
}
