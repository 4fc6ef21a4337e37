//! Applies a changed configuration to a running node.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use base::telemetry::LogHandle;
use config::{Config, OptionValues};
use server::replica::Replica;

use super::definitions::Definitions;
use super::signals::{Received, Signals};
use super::start::Node;
use super::{NodeError, options, systemd};

/// What a reload needs beside the node.
pub(super) struct Reloading<'a> {
    logs: LogHandle,
    /// The command line's arguments, from which the configuration is read again.
    args: &'a [String],
    /// The options with which the node was started; `None` if `args` don't describe them.
    started: Option<OptionValues>,
    /// Whether the data folder has keys, which take the place of the option `encrypt`.
    has_stored_keys: bool,
}

impl<'a> Reloading<'a> {
    /// Records the options of a node that starts with `config`, which was read from `args`.
    pub(super) fn new(logs: LogHandle, args: &'a [String], config: &Config) -> Self {
        let encrypt = &config.encrypt;
        let has_stored_keys = encrypt.key.is_some() && !config.dev && !encrypt.disable_keyring_file;
        Self { logs, args, started: OptionValues::read(args).ok(), has_stored_keys }
    }

    /// Says which of the options that differ from those of the start are not in effect, and what
    /// applies them. The sentences have no values, because these may be secret.
    fn unapplied(&self, values: &OptionValues, has_cluster: bool) -> Vec<String> {
        let mut by_advice = BTreeMap::<_, Vec<_>>::new();
        for key in self.started.iter().flat_map(|started| started.changes_beyond_reload(values)) {
            let advice = match key {
                // They only matter for the start of a cluster. `cluster create` changes them itself.
                "bootstrap" | "bootstrap_expect" if has_cluster => continue,
                _ if has_cluster && key.starts_with("secure.") => continue,
                "encrypt" if self.has_stored_keys => {
                    "The keys of a cluster change only with \"portolan keyring\""
                }
                _ if has_cluster && key.starts_with("autopilot.") => {
                    "These options change only with \"portolan operator autopilot set-config\""
                }
                _ => "These changed options need a restart of the agent",
            };
            by_advice.entry(advice).or_default().push(key);
        }
        by_advice.iter().map(|(advice, keys)| format!("{advice}: {}", keys.join(", "))).collect()
    }
}

impl Node {
    /// Reloads the configuration, and repeats the reload if another SIGHUP has arrived meanwhile.
    /// Returns the outcome of the last reload.
    ///
    /// A signal that stops the node cancels the reload, which may wait for a long time for a name
    /// server or for the cluster.
    ///
    /// # Errors
    ///
    /// If a signal that stops the node arrives before the reload has finished, this signal is
    /// returned.
    pub(super) async fn reload_until_stop(
        &self,
        signals: &mut Signals,
        reloading: &Reloading<'_>,
    ) -> Result<Result<(), String>, Received> {
        loop {
            let mut again = false;
            systemd::report_reloading();
            let mut reload = std::pin::pin!(self.reload(reloading));
            let outcome = loop {
                // No signal is lost if the wait for the next one is dropped.
                tokio::select! {
                    outcome = reload.as_mut() => break outcome,
                    signal = signals.next() => match signal {
                        Received::Reload => again = true,
                        stop => return Err(stop),
                    },
                }
            };
            if !again {
                systemd::report_ready();
                return Ok(outcome);
            }
        }
    }

    /// Reads the configuration again, applies it, and logs the outcome. Returns the reason if the
    /// configuration was not applied.
    async fn reload(&self, reloading: &Reloading<'_>) -> Result<(), String> {
        let outcome = self.apply(reloading).await.map_err(|error| error.to_string());
        match &outcome {
            Ok(()) => tracing::info!("configuration reloaded"),
            Err(error) => tracing::error!(%error, "configuration not reloaded"),
        }
        outcome
    }

    /// Applies the options that may change while the node runs. Everything is parsed
    /// before the first change. The agent may still refuse a definition, for example the check of an
    /// unknown service. So it gets the definitions before the changes that can't fail.
    async fn apply(&self, reloading: &Reloading<'_>) -> Result<(), NodeError> {
        let Reloading { logs, args, .. } = reloading;
        let values =
            OptionValues::read(args).map_err(|error| NodeError::Config(error.to_string()))?;
        let config = Config::load(args).map_err(|error| NodeError::Config(error.to_string()))?;
        let definitions = Definitions::read(&config, self.core.agent.scripts())?;
        let recursors = options::recursors(&config).await?;
        let certificates = self.certificates.prepare(&config)?;
        let level = logs.set_level(&config.log_level);
        level.map_err(|error| NodeError::Config(error.to_string()))?;
        definitions.register(&self.core.agent, &self.data_dir).await?;
        certificates.into_iter().for_each(tls::Prepared::apply);
        self.dns.reload(options::dns(&config, recursors, self.core.metrics.clone()));
        self.core.acl.configure(config.acl.tokens.clone());
        self.core.agent.set_node_meta(options::meta(&config));
        self.core.agent.discard_output(config.discard_check_output);
        let connections = config.limits.http_max_conns_per_client;
        self.connections_per_client.store(connections, Ordering::Relaxed);
        self.watches.replace(options::watches(&config));
        let has_cluster = self.core.role.replica().is_some_and(Replica::is_bootstrapped);
        let unapplied = reloading.unapplied(&values, has_cluster);
        for sentence in &unapplied {
            tracing::warn!("{sentence}");
        }
        self.core.agent.set_unapplied_options(unapplied);
        Ok(())
    }
}
