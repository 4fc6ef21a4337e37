//! The users and roles of the v2 API. As in etcd, they are separate from those of v3.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Access, Role};

/// The role that may do everything, and the user that always has it.
pub const ROOT: &str = "root";
/// The role of requests without credentials.
pub const GUEST: &str = "guest";

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The bcrypt hash of the password.
    pub password: Bytes,
    /// The names of the roles. They don't have to exist.
    pub roles: BTreeSet<String>,
}

/// A change of [`Accounts`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccountChange {
    /// Turns the checks on. If there is no role for guests, they get the given one.
    Enable(Role),
    /// Turns the checks off.
    Disable,
    /// Adds a user. Without roles, it may also change the password of an existing one.
    PutUser(String, User),
    /// Changes a user.
    UpdateUser {
        /// The name.
        name: String,
        /// The roles to add, and the new password unless that is empty.
        grant: User,
        /// The roles to remove.
        revoke: BTreeSet<String>,
    },
    /// Deletes a user.
    DeleteUser(String),
    /// Adds a role.
    AddRole(String, Role),
    /// Changes a role.
    UpdateRole {
        /// The name.
        name: String,
        /// The patterns to add.
        grant: Role,
        /// The patterns to remove.
        revoke: Role,
    },
    /// Deletes a role.
    DeleteRole(String),
}

/// The result of an [`AccountChange`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccountReply {
    /// There is nothing to show.
    Done,
    /// The roles of a new user.
    NewUser(BTreeSet<String>),
    /// The roles of a changed user.
    User(BTreeSet<String>),
    /// A new role.
    NewRole(Role),
    /// A changed role.
    Role(Role),
}

/// Why a request for users or roles is refused. The texts are etcd's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the texts describe the variants")]
pub enum AccountRefusal {
    #[error("Insufficient credentials")]
    Unauthorized,
    #[error("auth: already enabled")]
    Enabled,
    #[error("auth: already disabled")]
    Disabled,
    #[error("auth: No root user available, please create one")]
    NoRoot,
    #[error("auth: Cannot delete root user while auth is enabled.")]
    RootUser,
    #[error("auth: Cannot modify role root: is root role.")]
    RootRole,
    #[error("auth: Cannot create user {0} with an empty password")]
    EmptyPassword(String),
    #[error("auth: User {0} already exists.")]
    UserExists(String),
    #[error("auth: Role {0} already exists.")]
    RoleExists(String),
    #[error("auth: User {0} does not exist.")]
    NoUser(String),
    #[error("auth: Role {0} does not exist.")]
    NoRole(String),
    #[error("auth: User {0} does not exist")]
    NoUserToDelete(String),
    #[error("auth: Role {0} doesn't exist.")]
    NoRoleToDelete(String),
    #[error("auth: User not updated. Use grant/revoke/password to update the user.")]
    UserUnchanged,
    #[error("auth: Role not updated. Use grant/revoke to update the role.")]
    RoleUnchanged,
    #[error("auth: Granting duplicate role {role} for user {user}")]
    RoleGranted { role: String, user: String },
    #[error("auth: Revoking ungranted role {role} for user {user}")]
    RoleNotGranted { role: String, user: String },
    #[error("auth: Granting duplicate read permission {0}")]
    ReadGranted(String),
    #[error("auth: Granting duplicate write permission {0}")]
    WriteGranted(String),
    #[error("auth: There is no room for more users and roles.")]
    TooLarge,
}

/// All users and roles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accounts {
    /// Whether requests are checked.
    pub enabled: bool,
    /// The users by name.
    pub users: BTreeMap<String, User>,
    /// The roles by name, without [`ROOT`].
    pub roles: BTreeMap<String, Role>,
}

impl Accounts {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a user or a guest may change users, roles and members.
    pub fn may_manage(&self, user: Option<&str>) -> bool {
        !self.enabled
            || user
                .and_then(|name| self.users.get(name))
                .is_some_and(|user| user.roles.contains(ROOT))
    }

    /// Whether a user or a guest may use a key.
    pub fn allows(&self, user: Option<&str>, access: Access<'_>) -> bool {
        let allows = |role: &str| self.roles.get(role).is_some_and(|role| role.allows(access));
        match user {
            _ if self.may_manage(user) => true,
            Some(name) => {
                self.users.get(name).is_some_and(|user| user.roles.iter().any(|role| allows(role)))
            }
            None => allows(GUEST),
        }
    }

    /// Makes a change. After a refusal, the caller must drop this copy of the accounts.
    pub(crate) fn change(&mut self, change: AccountChange) -> Result<AccountReply, AccountRefusal> {
        use AccountChange as Change;
        match change {
            Change::Enable(_) if self.enabled => Err(AccountRefusal::Enabled),
            Change::Enable(_) if !self.users.contains_key(ROOT) => Err(AccountRefusal::NoRoot),
            Change::Enable(guest) => {
                self.enabled = true;
                self.roles.entry(GUEST.to_owned()).or_insert(guest);
                Ok(AccountReply::Done)
            }
            Change::Disable if !self.enabled => Err(AccountRefusal::Disabled),
            Change::Disable => {
                self.enabled = false;
                Ok(AccountReply::Done)
            }
            Change::PutUser(name, user) => self.put_user(name, user),
            Change::UpdateUser { name, grant, revoke } => self.update_user(name, grant, &revoke),
            Change::DeleteUser(name) if self.enabled && name == ROOT => {
                Err(AccountRefusal::RootUser)
            }
            Change::DeleteUser(name) => self
                .users
                .remove(&name)
                .map(|_| AccountReply::Done)
                .ok_or(AccountRefusal::NoUserToDelete(name)),
            Change::AddRole(name, _)
            | Change::UpdateRole { name, .. }
            | Change::DeleteRole(name)
                if name == ROOT =>
            {
                Err(AccountRefusal::RootRole)
            }
            Change::AddRole(name, role) => match self.roles.insert(name.clone(), role.clone()) {
                Some(_) => Err(AccountRefusal::RoleExists(name)),
                None => Ok(AccountReply::NewRole(role)),
            },
            Change::UpdateRole { name, grant, revoke } => {
                let role = self.roles.get_mut(&name).ok_or(AccountRefusal::NoRole(name))?;
                *role = role.changed(&grant, &revoke)?;
                Ok(AccountReply::Role(role.clone()))
            }
            Change::DeleteRole(name) => self
                .roles
                .remove(&name)
                .map(|_| AccountReply::Done)
                .ok_or(AccountRefusal::NoRoleToDelete(name)),
        }
    }

    fn put_user(&mut self, name: String, mut user: User) -> Result<AccountReply, AccountRefusal> {
        if user.roles.is_empty() && self.users.contains_key(&name) {
            return self.update_user(name, user, &BTreeSet::new());
        }
        if user.password.is_empty() {
            return Err(AccountRefusal::EmptyPassword(name));
        }
        user.roles.extend((name == ROOT).then(|| ROOT.to_owned()));
        match self.users.insert(name.clone(), user.clone()) {
            Some(_) => Err(AccountRefusal::UserExists(name)),
            None => Ok(AccountReply::NewUser(user.roles)),
        }
    }

    fn update_user(
        &mut self,
        name: String,
        grant: User,
        revoke: &BTreeSet<String>,
    ) -> Result<AccountReply, AccountRefusal> {
        let Some(user) = self.users.get_mut(&name) else {
            return Err(AccountRefusal::NoUser(name));
        };
        if let Some(role) = user.roles.intersection(&grant.roles).next() {
            return Err(AccountRefusal::RoleGranted { role: role.clone(), user: name });
        }
        let granted = &user.roles | &grant.roles;
        if let Some(role) = revoke.difference(&granted).next() {
            return Err(AccountRefusal::RoleNotGranted { role: role.clone(), user: name });
        }
        let roles = &granted - revoke;
        if !grant.password.is_empty() {
            user.password = grant.password;
        } else if roles == user.roles {
            return Err(AccountRefusal::UserUnchanged);
        }
        user.roles = roles;
        user.roles.extend((name == ROOT).then(|| ROOT.to_owned()));
        Ok(AccountReply::User(user.roles.clone()))
    }
}
