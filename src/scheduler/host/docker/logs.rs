//! Rotates the logs of containers that would grow without a limit.
//!
//! The host adds this to the request, and no template has it. So it makes no container outdated.

use std::collections::HashMap;

use bollard::models::{ContainerCreateBody, HostConfig, HostConfigLogConfig};
use bollard::query_parameters::{CreateContainerOptions, RemoveContainerOptions};
use engines::found;

use super::engine::{Engine, Result, ask};
use super::runtime::Docker;

/// Only this driver writes a file without a limit.
const JSON_FILE: &str = "json-file";
/// The defaults of Docker's driver `local`.
const ROTATION: [(&str, &str); 2] = [("max-size", "20m"), ("max-file", "5")];

type Options = HashMap<String, String>;

impl Docker {
    /// Adds the rotation to a request, unless the file or the Engine has another driver or a `max-size`.
    pub(super) async fn rotate_logs(&self, engine: &Engine, body: &mut ContainerCreateBody) {
        let log = body.host_config.get_or_insert_default().log_config.get_or_insert_default();
        let own = log.typ.as_deref().filter(|driver| !driver.is_empty());
        if own.unwrap_or(&engine.log_driver) != JSON_FILE {
            return;
        }
        // The Engine's options are for its default driver only.
        if engine.log_driver != JSON_FILE {
            return add_rotation(log, &Options::new());
        }
        let name = format!("portolan-log-probe-{}", self.options.node_id);
        match engine.log_options.get_or_try_init(|| default_options(engine, &name)).await {
            Ok(defaults) => add_rotation(log, defaults),
            Err(error) => {
                tracing::warn!(%error, "cannot read the Engine's log-opts; a log is not rotated");
            }
        }
    }
}

fn add_rotation(log: &mut HostConfigLogConfig, defaults: &Options) {
    let own = log.config.get_or_insert_default();
    for (name, value) in ROTATION {
        if own.contains_key(name) || defaults.contains_key(name) {
            return;
        }
        own.insert(name.to_owned(), value.to_owned());
    }
}

/// The Engine shows its `log-opts` only in a container. This one has no image, and is never started.
async fn default_options(engine: &Engine, name: &str) -> Result<Options> {
    let remove = || {
        ask(async {
            found(engine.client.remove_container(name, None::<RemoveContainerOptions>).await)
        })
    };
    remove().await?; // a crash may have left one
    let host_config =
        Some(HostConfig { network_mode: Some("none".to_owned()), ..Default::default() });
    let body = ContainerCreateBody {
        cmd: Some(vec!["none".to_owned()]),
        host_config,
        ..Default::default()
    };
    let options = CreateContainerOptions { name: Some(name.to_owned()), ..Default::default() };
    ask(engine.client.create_container(Some(options), body)).await?;
    let probe = ask(engine.client.inspect_container(name, None)).await;
    remove().await?;
    Ok(probe?.host_config.and_then(|config| config.log_config?.config).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_file_or_the_engine_says_of_rotation_stays() {
        let options = |text: &str| -> Options {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
        };
        for (file, engine, expected) in [
            ("", "", "max-size=20m max-file=5"),
            ("tag=a", "labels=b", "tag=a max-size=20m max-file=5"),
            ("max-size=1g", "", "max-size=1g"),
            ("", "max-size=1g", ""),
            ("max-file=2", "", "max-size=20m max-file=2"),
            ("", "max-file=2", "max-size=20m"),
        ] {
            let mut log = HostConfigLogConfig { typ: None, config: Some(options(file)) };
            add_rotation(&mut log, &options(engine));
            assert_eq!(log.config, Some(options(expected)), "{file}, {engine}");
        }
    }
}
