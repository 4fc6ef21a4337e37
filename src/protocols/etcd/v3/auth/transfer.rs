//! Users and roles in the form that etcd's database has.

use etcd_proto::authpb;

use super::state::Header;
use super::{Auth, User};

/// The content of etcd's three buckets for authentication. It has no tokens.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AuthData {
    /// Whether requests are checked.
    pub enabled: bool,
    /// The auth revision.
    pub revision: u64,
    /// The users, with the hashes of their passwords.
    pub users: Vec<authpb::User>,
    /// The roles.
    pub roles: Vec<authpb::Role>,
}

impl Auth {
    /// Takes over the users and roles of etcd.
    pub fn import(data: AuthData) -> Self {
        let header = Header { enabled: data.enabled, revision: data.revision.max(1), logins: 0 };
        let mut auth = Self { header, ..Self::default() };
        auth.save_header();
        for authpb::User { name, password, roles, options } in data.users {
            let password = options.is_none_or(|options| !options.no_password).then_some(password);
            let user = User {
                password,
                roles: roles.into_iter().collect(),
                password_revision: header.revision,
            };
            auth.set_user(&String::from_utf8_lossy(&name), Some(user));
        }
        for role in data.roles {
            let permissions = role.key_permission.into_iter().map(Into::into).collect();
            auth.set_role(&String::from_utf8_lossy(&role.name), Some(permissions));
        }
        auth
    }

    /// The users and roles for etcd, in the order of their names.
    pub fn export(&self) -> AuthData {
        let users = self.users.iter().map(|(name, user)| authpb::User {
            name: name.clone().into(),
            password: user.password.clone().unwrap_or_default(),
            roles: user.roles.iter().cloned().collect(),
            options: Some(authpb::UserAddOptions { no_password: user.password.is_none() }),
        });
        let roles = self.roles.iter().map(|(name, role)| authpb::Role {
            name: name.clone().into(),
            key_permission: role.permissions.iter().cloned().map(Into::into).collect(),
        });
        AuthData {
            enabled: self.is_enabled(),
            revision: self.revision(),
            users: users.collect(),
            roles: roles.collect(),
        }
    }
}
