//! The section `docker`: how containers register themselves.

use std::path::PathBuf;
use std::time::Duration;

pub use base::container_naming::ContainerNaming;

use super::layer::{ConfigError, Layer};

/// The section `docker`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerOptions {
    /// True if the containers of this host are registered.
    pub register: bool,
    /// How their services are named.
    pub naming: ContainerNaming,
    /// Whether they can resolve the names of services.
    pub dns: bool,
    /// Whether they can be connected to networks that all hosts share.
    pub networks: bool,
    /// When an image that `compose` has brought and that nothing needs is removed; `None` for never.
    pub remove_images_after: Option<Duration>,
    /// The folder on Btrfs for the data of projects with a standby; `None` for Docker's disk.
    pub standby_pool: Option<PathBuf>,
}

pub(super) fn read_docker(layer: &Layer) -> Result<DockerOptions, ConfigError> {
    let naming = ContainerNaming::parse(layer.text("docker.naming"))?;
    let (register, dns) = (layer.switch("docker.register"), layer.switch("docker.dns"));
    let networks = layer.switch("docker.networks");
    let remove_images_after =
        Some(layer.duration("docker.remove_images_after")).filter(|it| !it.is_zero());
    let standby_pool = read_standby_pool(layer)?;
    Ok(DockerOptions { register, naming, dns, networks, remove_images_after, standby_pool })
}

fn read_standby_pool(layer: &Layer) -> Result<Option<PathBuf>, ConfigError> {
    let Some(pool) = layer.path("docker.standby_pool") else { return Ok(None) };
    if !pool.is_absolute() {
        return Err(ConfigError::new("docker.standby_pool must be an absolute path".to_owned()));
    }

    // The service changes the owners of the files in its data folder, and a purge of the package deletes them.
    if layer.path("data_dir").is_some_and(|data_dir| pool.starts_with(data_dir)) {
        return Err(ConfigError::new("docker.standby_pool must be outside data_dir".to_owned()));
    }

    Ok(Some(pool))
}

#[cfg(test)]
mod tests {
    use super::super::Config;
    use super::*;

    #[test]
    fn containers_are_registered_if_the_operator_wants_it() {
        let load = |args: &[&str]| {
            let args: Vec<_> = ["-dev"].iter().chain(args).map(|&arg| arg.to_owned()).collect();
            Config::load(&args)
        };
        let options = |register, naming| DockerOptions {
            register,
            naming,
            dns: true,
            networks: true,
            remove_images_after: Some(Duration::from_hours(1)),
            standby_pool: None,
        };
        let docker = |args: &[&str]| load(args).unwrap().docker;
        assert_eq!(docker(&[]), options(false, ContainerNaming::Compose));
        assert_eq!(docker(&["-docker"]), options(true, ContainerNaming::Compose));
        let file = r#"docker { register = true naming = "Registrator" }"#;
        assert_eq!(docker(&["-hcl", file]), options(true, ContainerNaming::Registrator));
        let never = docker(&["-hcl", r#"docker { remove_images_after = "0s" }"#]);
        assert_eq!(never.remove_images_after, None);
        let error = load(&["-hcl", r#"docker { naming = "swarm" }"#]).unwrap_err().to_string();
        assert!(error.contains("docker.naming must be compose or registrator"), "{error}");
    }

    #[test]
    fn the_standby_pool_is_an_absolute_path_outside_the_data_folder() {
        for (pool, expected) in [
            ("/mnt/pool", Ok(())),
            ("pool", Err("must be an absolute path")),
            ("/data/pool", Err("must be outside data_dir")),
        ] {
            let text = format!("docker {{ standby_pool = {pool:?} }}");
            match (Config::load(&["-data-dir=/data".into(), "-hcl".into(), text]), expected) {
                (Ok(config), Ok(())) => assert_eq!(config.docker.standby_pool, Some(pool.into())),
                (Err(error), Err(why)) => assert!(error.to_string().contains(why), "{error}"),
                (loaded, _) => panic!("{pool}: {:?}", loaded.err()),
            }
        }
    }
}
