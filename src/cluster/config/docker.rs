//! The section `docker`: how containers register themselves.

use std::time::Duration;

pub use base::container_naming::ContainerNaming;

use super::layer::{ConfigError, Layer};

/// The section `docker`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
}

pub(super) fn read_docker(layer: &Layer) -> Result<DockerOptions, ConfigError> {
    let naming = ContainerNaming::parse(layer.text("docker.naming"))?;
    let (register, dns) = (layer.switch("docker.register"), layer.switch("docker.dns"));
    let networks = layer.switch("docker.networks");
    let remove_images_after =
        Some(layer.duration("docker.remove_images_after")).filter(|it| !it.is_zero());
    Ok(DockerOptions { register, naming, dns, networks, remove_images_after })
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
}
