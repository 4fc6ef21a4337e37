//! The methods of the service `Auth`.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use etcd_proto::{Error, etcdserverpb as pb};
use etcd_v3::Operation;
use etcd_v3::auth::{Auth, AuthOperation, Change, Identity};
use tonic::Status;

use super::identify;
use super::login::authenticate;
use crate::rpc::{Method, unary};
use crate::unavailable::read_failed;
use crate::{Caller, Etcd, kv};

/// The highest cost of a hash that a client has made. Checking it takes a processor some seconds.
const GIVEN_COST_MAX: u32 = 16;

type Header = Option<pb::ResponseHeader>;

pub(crate) fn methods() -> Vec<Method> {
    vec![
        unary("/etcdserverpb.Auth/AuthEnable", enable),
        unary("/etcdserverpb.Auth/AuthDisable", disable),
        unary("/etcdserverpb.Auth/AuthStatus", status),
        unary("/etcdserverpb.Auth/Authenticate", authenticate),
        unary("/etcdserverpb.Auth/UserAdd", add_user),
        unary("/etcdserverpb.Auth/UserGet", get_user),
        unary("/etcdserverpb.Auth/UserList", list_users),
        unary("/etcdserverpb.Auth/UserDelete", delete_user),
        unary("/etcdserverpb.Auth/UserChangePassword", change_password),
        unary("/etcdserverpb.Auth/UserGrantRole", grant_role),
        unary("/etcdserverpb.Auth/UserRevokeRole", revoke_role),
        unary("/etcdserverpb.Auth/RoleAdd", add_role),
        unary("/etcdserverpb.Auth/RoleGet", get_role),
        unary("/etcdserverpb.Auth/RoleList", list_roles),
        unary("/etcdserverpb.Auth/RoleDelete", delete_role),
        unary("/etcdserverpb.Auth/RoleGrantPermission", grant_permission),
        unary("/etcdserverpb.Auth/RoleRevokePermission", revoke_permission),
    ]
}

/// Makes a change, and waits until this server's own checks use it.
async fn propose(etcd: &Arc<Etcd>, caller: &Caller, change: Change) -> Result<Header, Status> {
    let operation = AuthOperation::Change(identify(etcd, caller).await?, change);
    let (revision, _) = kv::propose(etcd, &Operation::Auth(operation)).await?;
    // The change is committed, so a failure here must not make the client repeat it.
    drop(etcd.v3.catch_up().await);
    Ok(etcd.header(revision))
}

async fn read<T>(
    etcd: &Arc<Etcd>,
    caller: &Caller,
    look: impl FnOnce(&Auth, &Identity) -> Result<T, Error>,
) -> Result<(Header, T), Status> {
    etcd.v3.barrier().await.map_err(read_failed)?;
    let identity = identify(etcd, caller).await?;
    let keyspace = etcd.v3.read();
    Ok((etcd.header(keyspace.revision()), look(keyspace.auth(), &identity)?))
}

/// The hash of `password`, or the one that the client has `given` in base64 instead.
async fn hash(
    etcd: &Arc<Etcd>,
    caller: &Caller,
    password: String,
    given: &str,
) -> Result<Bytes, Status> {
    // Only a caller who may make the change gets the processor for it.
    read(etcd, caller, Auth::check_admin).await?;
    let cost = etcd.settings.auth.bcrypt_cost;
    if !password.is_empty() || given.is_empty() {
        return etcd.passwords.hash(password, cost).await;
    }
    let (hash, most) = (STANDARD.decode(given).unwrap_or_default(), cost.max(GIVEN_COST_MAX));
    match String::from_utf8_lossy(&hash).parse::<bcrypt::HashParts>() {
        Ok(parts) if parts.get_cost() <= most => Ok(hash.into()),
        _ => Err(Status::invalid_argument(format!(
            "hashedPassword must be a bcrypt hash in base64, with a cost of at most {most}"
        ))),
    }
}

async fn enable(
    etcd: Arc<Etcd>,
    caller: Caller,
    _: pb::AuthEnableRequest,
) -> Result<pb::AuthEnableResponse, Status> {
    let header = propose(&etcd, &caller, Change::Enable).await?;
    crate::v2::report_protection(&etcd);
    Ok(pb::AuthEnableResponse { header })
}

async fn disable(
    etcd: Arc<Etcd>,
    caller: Caller,
    _: pb::AuthDisableRequest,
) -> Result<pb::AuthDisableResponse, Status> {
    let change = Change::Disable;
    Ok(pb::AuthDisableResponse { header: propose(&etcd, &caller, change).await? })
}

async fn status(
    etcd: Arc<Etcd>,
    caller: Caller,
    _: pb::AuthStatusRequest,
) -> Result<pb::AuthStatusResponse, Status> {
    let (header, (enabled, auth_revision)) = read(&etcd, &caller, |auth, identity| {
        auth.check_admin(identity)?;
        Ok((auth.is_enabled(), auth.revision()))
    })
    .await?;
    Ok(pb::AuthStatusResponse { header, enabled, auth_revision })
}

async fn add_user(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthUserAddRequest,
) -> Result<pb::AuthUserAddResponse, Status> {
    let hash = match request.options {
        Some(options) if options.no_password => None,
        _ => Some(hash(&etcd, &caller, request.password, &request.hashed_password).await?),
    };
    let change = Change::AddUser(request.name, hash);
    Ok(pb::AuthUserAddResponse { header: propose(&etcd, &caller, change).await? })
}

async fn get_user(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthUserGetRequest,
) -> Result<pb::AuthUserGetResponse, Status> {
    let (header, roles) = read(&etcd, &caller, |auth, identity| {
        if request.name != identity.name() || auth.user_of(identity).is_err() {
            auth.check_admin(identity)?;
        }
        Ok(auth.users().get(&request.name).ok_or(Error::UserNotFound)?.roles.clone())
    })
    .await?;
    Ok(pb::AuthUserGetResponse { header, roles: roles.into_iter().collect() })
}

async fn list_users(
    etcd: Arc<Etcd>,
    caller: Caller,
    _: pb::AuthUserListRequest,
) -> Result<pb::AuthUserListResponse, Status> {
    let (header, users) = read(&etcd, &caller, |auth, identity| {
        auth.check_admin(identity)?;
        Ok(auth.users().keys().cloned().collect())
    })
    .await?;
    Ok(pb::AuthUserListResponse { header, users })
}

async fn delete_user(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthUserDeleteRequest,
) -> Result<pb::AuthUserDeleteResponse, Status> {
    let change = Change::DeleteUser(request.name);
    Ok(pb::AuthUserDeleteResponse { header: propose(&etcd, &caller, change).await? })
}

async fn change_password(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthUserChangePasswordRequest,
) -> Result<pb::AuthUserChangePasswordResponse, Status> {
    // As in etcd, a change to an empty password leaves the user without any that is correct.
    let hash = if request.password.is_empty() && request.hashed_password.is_empty() {
        Bytes::new()
    } else {
        hash(&etcd, &caller, request.password, &request.hashed_password).await?
    };
    let change = Change::ChangePassword(request.name, hash);
    Ok(pb::AuthUserChangePasswordResponse { header: propose(&etcd, &caller, change).await? })
}

async fn grant_role(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthUserGrantRoleRequest,
) -> Result<pb::AuthUserGrantRoleResponse, Status> {
    let change = Change::GrantRole(request.user, request.role);
    Ok(pb::AuthUserGrantRoleResponse { header: propose(&etcd, &caller, change).await? })
}

async fn revoke_role(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthUserRevokeRoleRequest,
) -> Result<pb::AuthUserRevokeRoleResponse, Status> {
    let change = Change::RevokeRole(request.name, request.role);
    Ok(pb::AuthUserRevokeRoleResponse { header: propose(&etcd, &caller, change).await? })
}

async fn add_role(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthRoleAddRequest,
) -> Result<pb::AuthRoleAddResponse, Status> {
    let change = Change::AddRole(request.name);
    Ok(pb::AuthRoleAddResponse { header: propose(&etcd, &caller, change).await? })
}

async fn get_role(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthRoleGetRequest,
) -> Result<pb::AuthRoleGetResponse, Status> {
    let (header, permissions) = read(&etcd, &caller, |auth, identity| {
        if !auth.user_of(identity).is_ok_and(|user| user.roles.contains(&request.role)) {
            auth.check_admin(identity)?;
        }
        Ok(auth.roles().get(&request.role).ok_or(Error::RoleNotFound)?.permissions.clone())
    })
    .await?;
    Ok(pb::AuthRoleGetResponse { header, perm: permissions.into_iter().map(Into::into).collect() })
}

async fn list_roles(
    etcd: Arc<Etcd>,
    caller: Caller,
    _: pb::AuthRoleListRequest,
) -> Result<pb::AuthRoleListResponse, Status> {
    let (header, roles) = read(&etcd, &caller, |auth, identity| {
        auth.check_admin(identity)?;
        Ok(auth.roles().keys().cloned().collect())
    })
    .await?;
    Ok(pb::AuthRoleListResponse { header, roles })
}

async fn delete_role(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthRoleDeleteRequest,
) -> Result<pb::AuthRoleDeleteResponse, Status> {
    let change = Change::DeleteRole(request.role);
    Ok(pb::AuthRoleDeleteResponse { header: propose(&etcd, &caller, change).await? })
}

async fn grant_permission(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthRoleGrantPermissionRequest,
) -> Result<pb::AuthRoleGrantPermissionResponse, Status> {
    let change = Change::GrantPermission(request.name, request.perm.map(Into::into));
    Ok(pb::AuthRoleGrantPermissionResponse { header: propose(&etcd, &caller, change).await? })
}

async fn revoke_permission(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: pb::AuthRoleRevokePermissionRequest,
) -> Result<pb::AuthRoleRevokePermissionResponse, Status> {
    let change = Change::RevokePermission(request.role, request.key, request.range_end);
    Ok(pb::AuthRoleRevokePermissionResponse { header: propose(&etcd, &caller, change).await? })
}
