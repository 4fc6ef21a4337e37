//! Reads environment variables. The command line uses most of them, an agent only `SHELL` for its
//! watches and `HOSTNAME` if nothing else names the host.

/// How to reach an agent, from environment variables.
///
/// Each field comes from `PORTOLAN_<NAME>` or, if that is absent or empty, from `CONSUL_<NAME>`, so
/// that scripts written for Consul keep working.
///
/// Source: Consul commands, "Environment Variables".
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Environment {
    /// `HTTP_ADDR`: `host:port`, `http://host:port`, `https://host:port` or `unix:///path`.
    pub http_addr: Option<String>,
    /// `HTTP_TOKEN`: ACL token.
    pub http_token: Option<String>,
    /// `HTTP_TOKEN_FILE`: file that holds the ACL token.
    pub http_token_file: Option<String>,
    /// `HTTP_AUTH`: `user` or `user:password` for basic authentication.
    pub http_auth: Option<String>,
    /// `HTTP_SSL`: `true` selects https for an address without a scheme.
    pub http_ssl: Option<String>,
    /// `HTTP_SSL_VERIFY`: `false` accepts any certificate.
    pub http_ssl_verify: Option<String>,
    /// `CACERT`: file of certificate authorities.
    pub cacert: Option<String>,
    /// `CAPATH`: directory of certificate authorities.
    pub capath: Option<String>,
    /// `CLIENT_CERT`: file of the client certificate.
    pub client_cert: Option<String>,
    /// `CLIENT_KEY`: file of the private key for this certificate.
    pub client_key: Option<String>,
    /// `TLS_SERVER_NAME`: the name that the server's certificate must have.
    pub tls_server_name: Option<String>,
    /// `NAMESPACE`: a feature of Consul Enterprise. The command line sends it, and our servers
    /// ignore it.
    pub namespace: Option<String>,
    /// `DATACENTER`: default datacenter of requests. Consul has no such variable.
    pub datacenter: Option<String>,
    /// `SHELL`, without a prefix: runs the handlers of `watch` and `lock`.
    pub shell: Option<String>,
    /// `DOCKER_HOST`, without a prefix: where the Docker Engine is, if it is not the local one.
    pub docker_host: Option<String>,
}

impl Environment {
    /// Whether a program is in the search path, or in a folder in which packages install it.
    pub fn has_program(program: &str) -> bool {
        let path = variable("PATH").unwrap_or_default();
        let mut folders = path.split(':').chain(["/usr/bin", "/usr/sbin", "/usr/local/bin"]);
        folders.any(|folder| std::path::Path::new(folder).join(program).is_file())
    }
}

/// Which cluster the command line works on, from environment variables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContextEnvironment {
    /// `PORTOLAN_HOST`: an address, as for `portolan context add`.
    pub host: Option<String>,
    /// `PORTOLAN_CONTEXT`: the name of a context.
    pub context: Option<String>,
    /// The folder of the user's settings: `XDG_CONFIG_HOME`, or `.config` in `HOME`.
    pub config_home: Option<std::path::PathBuf>,
    /// The folder of the user's caches: `XDG_CACHE_HOME`, or `.cache` in `HOME`.
    pub cache_home: Option<std::path::PathBuf>,
}

/// Reads the variables that choose a cluster.
pub fn context_environment() -> ContextEnvironment {
    let filled = |name: &str| variable(name).filter(|value| !value.is_empty());
    let in_home = |name| Some(std::path::Path::new(&filled("HOME")?).join(name));
    ContextEnvironment {
        host: filled("PORTOLAN_HOST"),
        context: filled("PORTOLAN_CONTEXT"),
        config_home: filled("XDG_CONFIG_HOME").map(Into::into).or_else(|| in_home(".config")),
        cache_home: filled("XDG_CACHE_HOME").map(Into::into).or_else(|| in_home(".cache")),
    }
}

/// What a container runtime tells this program if it starts it as a plugin of CNI. An empty text is a
/// variable that is not set.
///
/// Source: CNI 1.1.0, "Parameters".
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CniEnvironment {
    /// `CNI_COMMAND`, such as `ADD`.
    pub command: String,
    /// `CNI_CONTAINERID`: the container's id.
    pub container: String,
    /// `CNI_NETNS`: where the container's network namespace is mounted.
    pub namespace: String,
    /// `CNI_IFNAME`: the name of the interface in the container.
    pub interface: String,
    /// `CNI_ARGS`: more settings, in the form `NAME=VALUE;NAME=VALUE`.
    pub args: String,
}

/// Reads the variables of a CNI plugin. `None` if no container runtime has started this program.
pub fn cni_environment() -> Option<CniEnvironment> {
    let read = |name: &str| variable(name).unwrap_or_default();
    variable("CNI_COMMAND").map(|command| CniEnvironment {
        command,
        container: read("CNI_CONTAINERID"),
        namespace: read("CNI_NETNS"),
        interface: read("CNI_IFNAME"),
        args: read("CNI_ARGS"),
    })
}

/// Reads the environment variables.
pub fn environment() -> Environment {
    read_with(&variable)
}

/// All variables of the process that are valid UTF-8, for the interpolation of Compose files.
pub fn all_variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

/// The name of this host, or `None` if the system has none.
pub fn host_name() -> Option<String> {
    let kernel = rustix::system::uname().nodename().to_str().ok().map(str::to_owned);
    let name = kernel.or_else(|| variable("HOSTNAME"))?.trim().to_owned();
    (!name.is_empty()).then_some(name)
}

#[expect(clippy::disallowed_methods, reason = "only config may read the environment")]
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// Reads the variables through `variable`, so that tests can set their values.
fn read_with(variable: &dyn Fn(&str) -> Option<String>) -> Environment {
    let filled = |name: &str| variable(name).filter(|value| !value.is_empty());
    let either = |name: &str| {
        filled(&format!("PORTOLAN_{name}")).or_else(|| filled(&format!("CONSUL_{name}")))
    };
    Environment {
        http_addr: either("HTTP_ADDR"),
        http_token: either("HTTP_TOKEN"),
        http_token_file: either("HTTP_TOKEN_FILE"),
        http_auth: either("HTTP_AUTH"),
        http_ssl: either("HTTP_SSL"),
        http_ssl_verify: either("HTTP_SSL_VERIFY"),
        cacert: either("CACERT"),
        capath: either("CAPATH"),
        client_cert: either("CLIENT_CERT"),
        client_key: either("CLIENT_KEY"),
        tls_server_name: either("TLS_SERVER_NAME"),
        namespace: either("NAMESPACE"),
        datacenter: either("DATACENTER"),
        shell: filled("SHELL"),
        docker_host: filled("DOCKER_HOST"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_variables_override_consuls_and_empty_is_absent() {
        let read = read_with(&|name| {
            let value = match name {
                "PORTOLAN_HTTP_ADDR" => "127.0.0.1:1",
                "CONSUL_HTTP_ADDR" => "127.0.0.1:2",
                "PORTOLAN_HTTP_TOKEN" => "",
                "CONSUL_HTTP_TOKEN" => "secret",
                "SHELL" => "/bin/zsh",
                _ => return None,
            };
            Some(value.to_owned())
        });
        let expected = Environment {
            http_addr: Some("127.0.0.1:1".to_owned()),
            http_token: Some("secret".to_owned()),
            shell: Some("/bin/zsh".to_owned()),
            ..Environment::default()
        };
        assert_eq!(read, expected);
    }

    #[test]
    fn this_host_has_a_name() {
        assert!(host_name().is_some_and(|name| !name.contains('\n')));
    }
}
