//! Applies operations. Each one makes all its checks before it changes anything.

use std::collections::BTreeSet;

use base::model::ClusterTime;
use base::space::RowChange;
use bytes::Bytes;
use etcd_proto::Error;

use super::rows::{ROLE, USER};
use super::state::ROOT;
use super::{Auth, AuthOperation, Change, Identity, Permission, Token, User};

/// The length of a user's name, in bytes. Each token and each write repeats it.
const NAME_BYTES_MAX: usize = 1024;

fn require(condition: bool, error: Error) -> Result<(), Error> {
    condition.then_some(()).ok_or(error)
}

impl Auth {
    /// Applies an operation, and returns the number of the last login.
    ///
    /// # Errors
    ///
    /// If the operation is refused. Nothing has changed then.
    pub fn apply(
        &mut self,
        operation: AuthOperation,
        now: ClusterTime,
        changes: &mut Vec<RowChange>,
    ) -> Result<u64, Error> {
        match operation {
            AuthOperation::Change(identity, change) => {
                self.check_admin(&identity)?;
                self.change(change, changes)?;
            }
            AuthOperation::Login { name, revision, digest, lifetime } => {
                require(self.is_enabled(), Error::AuthNotEnabled)?;
                let identity = Identity::Token { name: name.clone(), revision };
                require(self.user_of(&identity).is_ok(), Error::AuthFailed)?;
                self.add_token(
                    digest,
                    Token { user: name, deadline: now.after(lifetime) },
                    changes,
                );
            }
            AuthOperation::RenewToken(digest, lifetime) => {
                changes.extend(self.renew_token(digest, now.after(lifetime)));
            }
            AuthOperation::ExpireTokens => self.expire_tokens(now, changes),
        }
        Ok(self.logins())
    }

    fn change(&mut self, change: Change, changes: &mut Vec<RowChange>) -> Result<(), Error> {
        match change {
            Change::Enable => {
                let root = self.users.get(ROOT).ok_or(Error::RootUserNotExist)?;
                require(root.roles.contains(ROOT), Error::RootRoleNotExist)?;
                // As in etcd, this doesn't raise the auth revision.
                self.header.enabled = true;
                changes.push(self.save_header());
                return Ok(());
            }
            Change::Disable if !self.is_enabled() => return Ok(()),
            Change::Disable => {
                self.header.enabled = false;
                self.remove_tokens(|_| true, changes);
            }
            Change::AddUser(name, password) => changes.push(self.add_user(&name, password)?),
            Change::DeleteUser(name) => {
                self.protect_root(&name)?;
                require(self.users.contains_key(&name), Error::UserNotFound)?;
                changes.push(self.set_user(&name, None));
                self.remove_tokens(|token| token.user == name, changes);
            }
            Change::ChangePassword(name, hash) => {
                changes.push(self.change_password(&name, hash)?);
                self.remove_tokens(|token| token.user == name, changes);
            }
            Change::GrantRole(name, role) => {
                let mut user = self.copy_of_user(&name)?;
                require(role == ROOT || self.roles.contains_key(&role), Error::RoleNotFound)?;
                self.encoded.check_room(USER, &name, role.len())?;
                if !user.roles.insert(role) {
                    return Ok(());
                }
                changes.push(self.set_user(&name, Some(user)));
            }
            Change::RevokeRole(name, role) => changes.push(self.revoke_role(&name, &role)?),
            Change::AddRole(name) => {
                require(!name.is_empty(), Error::RoleEmpty)?;
                require(!self.roles.contains_key(&name), Error::RoleAlreadyExist)?;
                self.encoded.check_room(ROLE, &name, 0)?;
                changes.push(self.set_role(&name, Some(Vec::new())));
            }
            Change::DeleteRole(name) => self.delete_role(&name, changes)?,
            Change::GrantPermission(name, permission) => {
                let permission = permission.ok_or(Error::PermissionNotGiven)?;
                changes.push(self.grant_permission(&name, permission)?);
            }
            Change::RevokePermission(name, key, range_end) => {
                let mut permissions = self.copy_of_permissions(&name)?;
                let before = permissions.len();
                permissions.retain(|given| given.key != key || given.range_end != range_end);
                require(permissions.len() < before, Error::PermissionNotGranted)?;
                changes.push(self.set_role(&name, Some(permissions)));
            }
        }
        self.header.revision = self.next_revision();
        changes.push(self.save_header());
        Ok(())
    }

    fn next_revision(&self) -> u64 {
        self.revision().saturating_add(1)
    }

    /// Refuses a change after which nobody might be able to manage the users.
    fn protect_root(&self, name: &str) -> Result<(), Error> {
        require(!self.is_enabled() || name != ROOT, Error::InvalidAuthMgmt)
    }

    fn copy_of_user(&self, name: &str) -> Result<User, Error> {
        self.users.get(name).cloned().ok_or(Error::UserNotFound)
    }

    fn copy_of_permissions(&self, role: &str) -> Result<Vec<Permission>, Error> {
        Ok(self.roles.get(role).ok_or(Error::RoleNotFound)?.permissions.clone())
    }

    fn add_user(&mut self, name: &str, password: Option<Bytes>) -> Result<RowChange, Error> {
        require(!name.is_empty(), Error::UserEmpty)?;
        require(name.len() <= NAME_BYTES_MAX, Error::RequestTooLarge)?;
        require(!self.users.contains_key(name), Error::UserAlreadyExist)?;
        self.encoded.check_room(USER, name, password.as_ref().map_or(0, Bytes::len))?;
        let user =
            User { password, roles: BTreeSet::new(), password_revision: self.next_revision() };
        Ok(self.set_user(name, Some(user)))
    }

    fn change_password(&mut self, name: &str, hash: Bytes) -> Result<RowChange, Error> {
        let mut user = self.copy_of_user(name)?;
        if let Some(password) = &mut user.password {
            if hash.len() > password.len() {
                self.encoded.check_room(USER, name, hash.len())?;
            }
            *password = hash;
        }
        user.password_revision = self.next_revision();
        Ok(self.set_user(name, Some(user)))
    }

    fn revoke_role(&mut self, name: &str, role: &str) -> Result<RowChange, Error> {
        if role == ROOT {
            self.protect_root(name)?;
        }
        let mut user = self.copy_of_user(name)?;
        require(user.roles.remove(role), Error::RoleNotGranted)?;
        Ok(self.set_user(name, Some(user)))
    }

    fn delete_role(&mut self, role: &str, changes: &mut Vec<RowChange>) -> Result<(), Error> {
        self.protect_root(role)?;
        require(self.roles.contains_key(role), Error::RoleNotFound)?;
        changes.push(self.set_role(role, None));
        let holders = self.users.iter().filter(|(_, user)| user.roles.contains(role));
        let names: Vec<_> = holders.map(|(name, _)| name.clone()).collect();
        changes.extend(names.iter().flat_map(|name| self.revoke_role(name, role)));
        Ok(())
    }

    fn grant_permission(&mut self, role: &str, new: Permission) -> Result<RowChange, Error> {
        require(new.is_valid(), Error::InvalidAuthMgmt)?;
        let mut permissions = self.copy_of_permissions(role)?;
        for given in &mut permissions {
            if given.key == new.key && given.range_end == new.range_end {
                given.kind = new.kind;
            }
        }
        if !permissions.contains(&new) {
            self.encoded.check_room(ROLE, role, new.key.len() + new.range_end.len())?;
            permissions.push(new);
        }
        Ok(self.set_role(role, Some(permissions)))
    }
}
