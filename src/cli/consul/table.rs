//! The table of the commands that Consul has too.

use anyhow::Result;
use cli_base::commands::{Commands, Group, Run};
use cli_base::console::Console;

use super::{
    acl, catalog, debug, event, exec, info, keyring, kv, lock, login, maint, members, membership,
    monitor, rtt, services, session, snapshot, tls, watch,
};

/// The commands of this crate.
pub static GROUP: Group = Group::of::<Command>();

/// A command line with only these commands.
pub(crate) static COMMANDS: Commands = Commands(&[&GROUP]);

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Manages tokens, policies and roles.
    ///
    /// Through the admin socket of a server these commands need no token, and work before access control is on.
    #[command(subcommand)]
    Acl(Box<acl::Acl>),
    /// Lists datacenters, nodes and services.
    ///
    /// A node is a host. The service "consul" stands for the servers of the cluster.
    #[command(subcommand)]
    Catalog(catalog::Catalog),
    Debug(debug::Debug),
    Event(event::Event),
    Exec(Box<exec::Exec>),
    ForceLeave(membership::ForceLeave),
    Info(info::Info),
    Join(membership::Join),
    Keyring(keyring::Keyring),
    /// Reads and writes the key-value store.
    #[command(subcommand)]
    Kv(kv::Kv),
    Leave(membership::Leave),
    Lock(lock::Lock),
    Login(login::Login),
    Logout(login::Logout),
    Maint(maint::Maint),
    Members(members::Members),
    Monitor(monitor::Monitor),
    Reload(membership::Reload),
    Rtt(rtt::Rtt),
    /// Registers and deregisters services.
    ///
    /// "catalog instances" lists all services with their hosts, ports and health.
    #[command(subcommand)]
    Services(services::Services),
    /// Manages the sessions that hold locks.
    #[command(subcommand)]
    Session(session::Session),
    /// Saves and restores snapshots of the cluster's data.
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    /// Creates a CA and TLS certificates.
    #[command(subcommand)]
    Tls(Box<tls::Tls>),
    Watch(watch::Watch),
}

impl Run for Command {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Acl(acl) => acl.run(console).await,
            Self::Catalog(catalog) => catalog.run(console).await,
            Self::Debug(debug) => debug.run(console).await,
            Self::Event(event) => event.run(console).await,
            Self::Exec(exec) => exec.run(console),
            Self::ForceLeave(force_leave) => force_leave.run(console).await,
            Self::Info(info) => info.run(console).await,
            Self::Join(join) => join.run(console).await,
            Self::Keyring(keyring) => keyring.run(console).await,
            Self::Kv(kv) => kv.run(console).await,
            Self::Leave(leave) => leave.run(console).await,
            Self::Lock(lock) => lock.run(console).await,
            Self::Login(login) => Box::pin(login.run(console)).await,
            Self::Logout(logout) => logout.run(console).await,
            Self::Maint(maint) => maint.run(console).await,
            Self::Members(members) => members.run(console).await,
            Self::Monitor(monitor) => monitor.run(console).await,
            Self::Reload(reload) => reload.run(console).await,
            Self::Rtt(rtt) => rtt.run(console).await,
            Self::Services(services) => services.run(console).await,
            Self::Session(session) => session.run(console).await,
            Self::Snapshot(snapshot) => snapshot.run(console).await,
            Self::Tls(tls) => tls.run(console).await,
            Self::Watch(watch) => watch.run(console).await,
        }
    }
}
