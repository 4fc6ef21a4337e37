//! [`Identity`]: the key and the certificate of this host, for all parts of its agent.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::seal::Keyring;
use client::{Enrolment, Role, Secret};
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::sync::watch;

use super::certificate::{Authority, Claim};
use super::configured::{Configured, TlsOptions};
use super::keys::{PrivateKey, Statement, fingerprint, random_secret};
use super::registry::{ClusterRecord, Presented, Registry, Stage, State};
use super::report::{Problem, Report};
use super::stored::{IDENTITY_FILE, Saved, StoredRole, close_folders, read_secret};
use super::wire::Tls;

/// What a host knows before it has asked a server.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct Options {
    /// Its node id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its data folder.
    pub data_dir: PathBuf,
    /// Its gossip keys.
    pub keyring: Keyring,
    /// Whether the gossip keys outlive this process.
    pub keeps_keys: bool,
    /// Whether it runs a server.
    pub is_server: bool,
    /// Whether it becomes one if the cluster has not had three.
    pub may_be_server: bool,
    /// Whether it has a Raft log, and so belongs to a cluster already.
    pub has_log: bool,
    /// The fingerprint of the authority that it expects.
    pub authority: Option<String>,
    /// The file with the join secret.
    pub join_file: Option<PathBuf>,
    /// The file with the secret of the authority, on a server that starts a cluster.
    pub authority_file: Option<PathBuf>,
}

/// A file that keeps the agent from starting.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", path.display())]
pub struct IdentityError {
    /// The file.
    pub path: PathBuf,
    /// The cause and the cure.
    pub why: String,
}

/// The identity of this host. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(super) inner: Arc<Inner>,
}

#[derive(Debug)]
pub(super) struct Inner {
    pub(super) options: Options,
    pub(super) tls: TlsOptions,
    key: PrivateKey,
    /// Whether an earlier start has left a certificate.
    was_certified: bool,
    /// It is locked while the file is written. `None` as long as there is no file.
    saved: Mutex<Option<Saved>>,
    secret_of_key: Secret,
    pub(super) secrets: Mutex<Secrets>,
    /// Its receivers are notified when connections have to be opened anew.
    current: watch::Sender<Current>,
    has_certificate: Arc<AtomicBool>,
    pub(super) is_confirmed: AtomicBool,
    /// Whether the number of the gossip key is from an answer without TLS.
    pub(super) is_number_unproved: AtomicBool,
    pub(super) problems: Mutex<Vec<Problem>>,
}

/// What a host forgets when it is a member.
#[derive(Debug, Default)]
pub(super) struct Secrets {
    pub(super) join: Option<Secret>,
    authority: Option<Secret>,
}

/// What connections need of the file.
#[derive(Clone, Debug, Default)]
pub(super) struct Current {
    pub(super) tls: Option<Arc<Tls>>,
    role: Option<StoredRole>,
    pub(super) is_converting: bool,
    pub(super) gossip_number: u64,
    has_file: bool,
    /// Counts the changes of the certificate and of `is_converting`.
    epoch: u64,
}

impl Identity {
    /// Reads the files of this host. A server that starts a secure cluster issues its own certificate.
    ///
    /// # Errors
    ///
    /// If a file can't be read or written, or is damaged.
    pub fn load(options: Options) -> Result<Self, IdentityError> {
        Self::load_with(options, TlsOptions::default())
    }

    /// The same for a host with options for TLS.
    ///
    /// # Errors
    ///
    /// Those of [`Self::load`].
    pub fn load_with(options: Options, tls: TlsOptions) -> Result<Self, IdentityError> {
        let file = options.data_dir.join(IDENTITY_FILE);
        let unusable = |error: io::Error| IdentityError {
            path: file.clone(),
            why: format!(
                "{error}. Restore it from a backup of this host. Without one, move it away: a server \
                 then issues itself a new one, and any other host says in \"portolan status\" how to \
                 join again"
            ),
        };
        let mut saved = Saved::read(&options.data_dir).map_err(unusable)?;
        if let Some(saved) = saved.as_mut().filter(|_| !options.keeps_keys) {
            saved.gossip_number = 0;
        }
        let secrets = Secrets::read(&options, saved.is_some())?;
        let secret_of_key = saved.as_ref().map_or_else(random_secret, |saved| saved.key.clone());
        let identity = Self {
            inner: Arc::new(Inner {
                key: PrivateKey::from_secret(&secret_of_key),
                was_certified: saved.as_ref().is_some_and(|it| it.certificates().is_some()),
                saved: Mutex::new(saved.clone()),
                secret_of_key,
                secrets: Mutex::new(secrets),
                current: watch::Sender::default(),
                has_certificate: Arc::default(),
                is_confirmed: AtomicBool::new(false),
                is_number_unproved: AtomicBool::new(false),
                problems: Mutex::default(),
                options,
                tls,
            }),
        };
        if let Some(saved) = &saved {
            identity.publish(identity.prepare(saved).map_err(unusable)?);
        }
        identity
            .begin()
            .map_err(|error| IdentityError { path: file.clone(), why: error.to_string() })?;
        Ok(identity)
    }

    /// Stores the key of a host that expects a secure cluster, and lets a founder certify itself.
    fn begin(&self) -> io::Result<()> {
        let Options { authority, join_file, has_log, .. } = &self.inner.options;
        let founding = self.inner.secrets.lock().authority.clone();
        if let Some(secret) = founding.filter(|_| !has_log && self.claim().is_none()) {
            return self.certify_itself(&ClusterRecord::new(secret, None), 1);
        }
        // A server with a log is a part of a running cluster, which an option must not cut it off from.
        if !has_log && (authority.is_some() || join_file.is_some() || self.vouching().is_some()) {
            return self.change(|_| {});
        }
        Ok(())
    }

    /// Changes the file, which is created if there is none, and then uses its new content.
    pub(super) fn change(&self, change: impl FnOnce(&mut Saved)) -> io::Result<()> {
        let mut saved = self.inner.saved.lock();
        let mut new = saved.clone().unwrap_or_else(|| Saved::new(self.inner.secret_of_key.clone()));
        change(&mut new);
        if saved.as_ref() != Some(&new) {
            let current = self.prepare(&new)?;
            new.write(&self.inner.options.data_dir)?;
            support::failpoint!("identity.write.after");
            *saved = Some(new);
            self.publish(current);
        }
        Ok(())
    }

    /// Fails unless the certificate is of this host and of its authority.
    fn prepare(&self, saved: &Saved) -> io::Result<Current> {
        let tls =
            saved.certificates().map(|(authority, own)| Tls::new(authority, own, &self.inner.key));
        let tls = tls.transpose()?;
        if tls.as_ref().is_some_and(|tls| tls.claim.id != self.inner.options.id) {
            return Err(io::Error::other("its certificate is that of another node id"));
        }
        Ok(Current {
            tls: tls.map(Arc::new),
            role: saved.role(),
            is_converting: saved.is_converting,
            gossip_number: saved.gossip_number,
            has_file: true,
            epoch: 0,
        })
    }

    fn publish(&self, new: Current) {
        if new.tls.is_some() {
            self.inner.options.keyring.require_signatures();
        }
        let has_certificate = new.tls.is_some();
        self.inner.current.send_if_modified(|current| {
            let certified = |it: &Current| {
                (
                    it.tls.as_ref().map(|tls| (tls.claim.clone(), tls.authority.clone())),
                    it.is_converting,
                )
            };
            let is_new = certified(current) != certified(&new);
            *current = Current { epoch: current.epoch + u64::from(is_new), ..new };
            is_new
        });
        // Afterwards, so that the first request with a hidden lease takes the new connection.
        self.inner.has_certificate.store(has_certificate, Ordering::Relaxed);
    }

    pub(super) fn current(&self) -> Current {
        self.inner.current.borrow().clone()
    }

    /// What this host's certificate says; `None` if it has none.
    pub fn claim(&self) -> Option<Claim> {
        self.inner.current.borrow().tls.as_ref().map(|tls| tls.claim.clone())
    }

    /// What this host would present to a server.
    pub fn presented(&self) -> Presented {
        match (self.claim(), self.vouching()) {
            (Some(claim), _) => Presented::Certificate(claim),
            (None, Some(_)) => Presented::Vouched(Role::Server),
            (None, None) => Presented::GossipKey { number: u64::MAX },
        }
    }

    /// The options of a server that gives identities to the holders of configured certificates.
    fn vouching(&self) -> Option<&Configured> {
        self.inner.tls.configured.as_ref().filter(|it| self.inner.options.is_server && it.vouches())
    }

    /// The certificate of the cluster's authority, in DER.
    pub fn authority(&self) -> Option<Vec<u8>> {
        Some(self.inner.saved.lock().as_ref()?.certificates()?.0)
    }

    /// This host's certificate and key.
    pub fn for_https(&self) -> Option<(CertificateDer<'static>, PrivateKeyDer<'static>)> {
        let (_, own) = self.inner.saved.lock().as_ref()?.certificates()?;
        Some((own.into(), self.inner.key.for_tls()))
    }

    /// The private key with which this host encrypts the traffic of its containers.
    pub fn for_traffic(&self) -> [u8; 32] {
        self.inner.key.for_traffic()
    }

    /// The stage of the cluster, as far as this host knows it by itself.
    pub fn stage(&self) -> Stage {
        match &*self.inner.current.borrow() {
            Current { has_file: false, .. } => Stage::Open,
            Current { is_converting: true, .. } => Stage::Converting,
            _ => Stage::Secure,
        }
    }

    /// Whether this host takes the place of Consul: its cluster is secure because of Consul's options for TLS. Consul's
    /// clients depend on its open port.
    pub fn replaces_consul(&self) -> bool {
        let Options { authority, join_file, authority_file, .. } = &self.inner.options;
        let has_join_line = authority.is_some() || join_file.is_some() || authority_file.is_some();
        let tls = self.inner.tls.configured.as_ref();
        !has_join_line && tls.is_some_and(|tls| tls.vouches() || tls.verify_outgoing)
    }

    /// Whether the users of this host need a privilege for keys, services and sessions.
    pub fn closes_local_ports(&self) -> bool {
        self.stage() != Stage::Open && !self.replaces_consul()
    }

    /// Whether this host has started in order to create or to join a secure cluster.
    pub fn is_newcomer(&self) -> bool {
        !self.inner.was_certified && !self.inner.options.has_log && self.stage() == Stage::Secure
    }

    /// The gossip keys of this host.
    pub fn keyring(&self) -> &Keyring {
        &self.inner.options.keyring
    }

    /// The number of the last gossip key that has replaced all others here.
    pub fn gossip_number(&self) -> u64 {
        self.inner.current.borrow().gossip_number
    }

    /// The flag for [`client::Client::with_identity`].
    pub fn flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.inner.has_certificate)
    }

    /// A number that changes when connections have to be opened anew.
    pub fn epoch(&self) -> u64 {
        self.inner.current.borrow().epoch
    }

    /// Waits until [`Self::epoch`] differs from `seen`. Cancel safe.
    pub async fn changed(&self, seen: u64) {
        // The sender lives as long as `self`.
        drop(self.inner.current.subscribe().wait_for(|now| now.epoch != seen).await);
    }

    /// Waits until this host has to start again, because its role has changed. `is_configured` says
    /// whether the configuration makes it a server. Cancel safe.
    pub async fn role_changed(&self, is_configured: bool) {
        let runs = self.inner.options.is_server;
        let differs =
            |now: &Current| now.role.is_some_and(|it| it.runs_server(is_configured) != runs);
        drop(self.inner.current.subscribe().wait_for(differs).await);
    }

    /// The record with which this server starts a secure cluster, if it is set up for that.
    pub fn founding(&self) -> Option<ClusterRecord> {
        if self.vouching().is_some() && self.claim().is_none() {
            // With a join line, it expects the authority of other servers.
            let Options { authority, join_file, has_log, .. } = &self.inner.options;
            let is_free = authority.is_none() && join_file.is_none();
            // A cluster that has run before keeps the rights of its users.
            return is_free.then(|| ClusterRecord {
                limits_local_users: !has_log,
                founded_with: if *has_log { 0 } else { base::model::SERVER_VERSION },
                ..ClusterRecord::new(random_secret(), None)
            });
        }
        let secrets = self.inner.secrets.lock();
        let cluster = ClusterRecord::new(secrets.authority.clone()?, secrets.join.clone());
        (self.current().tls?.authority == cluster.authority().fingerprint()).then_some(cluster)
    }

    /// Lets a server that has the authority in its own store issue its certificate, if it lacks one. It
    /// may need that to reach any other server.
    ///
    /// # Errors
    ///
    /// If the files can't be written.
    pub fn follow_store(&self, registry: &Registry) -> io::Result<()> {
        if registry.cluster().is_some() || self.stage() != Stage::Open {
            close_folders(&self.inner.options.data_dir)?;
        }
        let Some(cluster) = registry.cluster() else { return Ok(()) };
        if self.current().tls.is_some_and(|it| it.authority == cluster.authority().fingerprint()) {
            return Ok(());
        }
        let generation = match registry.host(&self.inner.options.id) {
            None => 1,
            Some(own) if !own.is_server() => return Ok(()),
            Some(own) if own.state == State::Member && own.key == self.inner.key.public() => {
                own.generation
            }
            Some(own) => own.generation + 1,
        };
        self.certify_itself(cluster, generation)
    }

    fn certify_itself(&self, cluster: &ClusterRecord, generation: u64) -> io::Result<()> {
        let (id, key) = (self.inner.options.id.clone(), self.inner.key.public());
        let authority = cluster.authority();
        let claim = Claim { id, key, role: Role::Server, generation };
        let certificate = authority.issue_with(&claim, &self.inner.tls.names);
        let certificate = certificate.ok_or_else(|| io::Error::other("the node id is invalid"))?;
        tracing::info!(
            authority = authority.fingerprint(),
            "this server issues its own certificate"
        );
        self.change(|saved| {
            saved.set_certificates(&authority.certificate(), &certificate);
            saved.is_converting = cluster.is_converting;
        })
    }

    /// The question for this host's standing. The key is sent only after it is on the disk.
    pub(super) fn enrolment(&self, known: Option<u64>) -> Enrolment {
        let Options { id, name, is_server, may_be_server, .. } = &self.inner.options;
        let key = if self.current().has_file { self.inner.key.public() } else { String::new() };
        let wants_server = *is_server || *may_be_server;
        let statement = Statement::Host { id, name, key: &key, wants_server };
        let proof = self.inner.secrets.lock().join.as_ref().map(|secret| statement.prove(secret));
        let proof = proof.unwrap_or_default();
        let names = self.inner.tls.names.clone();
        Enrolment { id: id.clone(), name: name.clone(), key, wants_server, proof, known, names }
    }

    /// The addresses of the servers in the last answer.
    pub(super) fn servers(&self) -> Vec<String> {
        self.inner.saved.lock().as_ref().map_or_default(|saved| saved.servers.clone())
    }

    /// Forgets the secrets with which this host has joined, and removes their files if it may.
    pub(super) fn forget_secrets(&self) {
        let Secrets { join, authority } = std::mem::take(&mut *self.inner.secrets.lock());
        let options = &self.inner.options;
        for (secret, file) in [(join, &options.join_file), (authority, &options.authority_file)] {
            if let Some(Err(error)) = secret.and(file.as_ref()).map(std::fs::remove_file)
                && error.kind() == io::ErrorKind::PermissionDenied
            {
                tracing::warn!(%error, ?file, "this host no longer needs this secret; remove it");
            }
        }
    }

    /// The state of the identity; `None` unless the cluster is secure or this host expects that.
    pub fn report(&self) -> Option<Report> {
        let (current, problems) = (self.current(), self.inner.problems.lock().clone());
        (current.has_file || !problems.is_empty()).then(|| Report {
            role: current.role.map(|stored| stored.role),
            key: fingerprint(&self.inner.key.public()),
            is_confirmed: self.inner.is_confirmed.load(Ordering::Relaxed),
            problems,
        })
    }
}

impl Secrets {
    /// A missing file is no error on a host that may have removed it itself.
    fn read(options: &Options, has_identity_file: bool) -> Result<Self, IdentityError> {
        let read = |path: Option<&Path>| {
            let Some(path) = path else { return Ok(None) };
            let failed = |why: String| IdentityError { path: path.to_owned(), why };
            match read_secret(path).map_err(|error| failed(error.to_string()))? {
                None if !has_identity_file && options.authority.is_none() => {
                    Err(failed("there is no such file".to_owned()))
                }
                secret => Ok(secret),
            }
        };
        let authority = read(options.authority_file.as_deref())?;
        let both = authority.as_ref().zip(options.authority.as_ref());
        if both.is_some_and(|(secret, expected)| Authority::new(secret).fingerprint() != *expected)
        {
            let why = "this is not the authority that the option secure.authority names".to_owned();
            return Err(IdentityError {
                path: options.authority_file.clone().unwrap_or_default(),
                why,
            });
        }
        Ok(Self { join: read(options.join_file.as_deref())?, authority })
    }
}
