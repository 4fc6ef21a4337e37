//! The proxies for HTTP checks, the handlers of watches and the command line. The environment
//! variables and the rules are those of Go's HTTP client: `HTTP_PROXY`, `HTTPS_PROXY` and
//! `NO_PROXY`, also in lower case.
//!
//! Source: Go package golang.org/x/net/http/httpproxy, "Config".

use std::net::IpAddr;

use ipnet::IpNet;
use reqwest::Url;

/// The proxies, and the hosts that are reached without a proxy.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    http: Option<Url>,
    https: Option<Url>,
    exceptions: Vec<Exception>,
}

/// An entry of `NO_PROXY`. An empty port means every port.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Exception {
    Everything,
    Network(IpNet),
    Address(IpAddr, String),
    /// All hosts whose name ends with `ending`, which begins with a dot. If `itself` is true, also
    /// the domain itself.
    Domain {
        ending: String,
        itself: bool,
        port: String,
    },
}

impl Proxies {
    /// Reads the environment.
    #[expect(clippy::disallowed_methods, reason = "not options of this program, but of its client")]
    pub fn from_environment() -> Self {
        Self::new(|name| std::env::var(name).ok())
    }

    /// Reads the variables through `variable`, so that tests can set their values.
    pub fn new(variable: impl Fn(&str) -> Option<String>) -> Self {
        let value = |name: &str| {
            let names = [name.to_owned(), name.to_ascii_lowercase()];
            let mut values = names.iter().filter_map(|name| variable(name));
            values.find(|value| !value.is_empty()).unwrap_or_default()
        };
        let exceptions = value("NO_PROXY");
        Self {
            http: proxy(&value("HTTP_PROXY")),
            https: proxy(&value("HTTPS_PROXY")),
            exceptions: exceptions.split(',').filter_map(exception).collect(),
        }
    }

    /// The proxy for a URL. `None` means that the host is reached directly, as always on this host.
    pub fn of(&self, url: &Url) -> Option<&Url> {
        let proxy = if url.scheme() == "https" { &self.https } else { &self.http };
        let proxy = proxy.as_ref()?;
        let host = url.host_str()?.trim_matches(['[', ']']).to_ascii_lowercase();
        let port = url.port_or_known_default()?.to_string();
        let ip = host.parse().ok().map(|ip: IpAddr| ip.to_canonical());
        let is_here = host == "localhost" || ip.is_some_and(|ip| ip.is_loopback());
        let is_direct = is_here || self.exceptions.iter().any(|it| it.covers(&host, ip, &port));
        (!is_direct).then_some(proxy)
    }
}

impl Exception {
    fn covers(&self, host: &str, ip: Option<IpAddr>, port: &str) -> bool {
        let is_port = |own: &str| own.is_empty() || own == port;
        match self {
            Self::Everything => true,
            Self::Network(network) => ip.is_some_and(|ip| network.contains(&ip)),
            Self::Address(address, own) => ip == Some(*address) && is_port(own),
            Self::Domain { ending, itself, port: own } => {
                let is_itself = *itself && ending.strip_prefix('.') == Some(host);
                (is_itself || host.ends_with(ending.as_str())) && is_port(own)
            }
        }
    }
}

/// Parses the address of a proxy, which may have no scheme. An invalid address counts as none.
fn proxy(text: &str) -> Option<Url> {
    let complete = Url::parse(text).ok().filter(Url::has_host);
    complete.or_else(|| Url::parse(&format!("http://{text}")).ok())
}

fn exception(text: &str) -> Option<Exception> {
    let text = text.trim().to_ascii_lowercase();
    if text == "*" {
        return Some(Exception::Everything);
    }
    if let Ok(network) = text.parse() {
        return Some(Exception::Network(network));
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') => (host, port),
        Some((host, port)) if host.starts_with('[') && host.ends_with(']') => {
            (host.trim_matches(['[', ']']), port)
        }
        _ => (text.as_str(), ""),
    };
    if host.is_empty() {
        return None;
    }
    let port = port.to_owned();
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Some(Exception::Address(ip.to_canonical(), port));
    }
    let host = host.strip_prefix('*').filter(|rest| rest.starts_with('.')).unwrap_or(host);
    let itself = !host.starts_with('.');
    let ending = if itself { format!(".{host}") } else { host.to_owned() };
    Some(Exception::Domain { ending, itself, port })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxies(variables: &[(&str, &str)]) -> Proxies {
        Proxies::new(|name| {
            let found = variables.iter().find(|(own, _)| *own == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn exceptions_are_those_of_go() {
        for (no_proxy, url, is_direct) in [
            ("", "http://web.example/", false),
            ("", "http://localhost:80/", true),
            ("", "http://127.9.9.9/", true),
            ("", "http://[::1]:80/", true),
            ("*", "http://web.example/", true),
            ("a.b, example", "http://web.example/", true),
            ("EXAMPLE", "http://example/", true),
            (".example", "http://example/", false),
            (".example", "http://web.example/", true),
            ("*.example", "http://web.example/", true),
            ("ample", "http://web.example/", false),
            ("example:8080", "http://web.example/", false),
            ("example:80", "http://web.example/", true),
            ("10.0.0.1", "http://10.0.0.1:8080/", true),
            ("10.0.0.1:80", "http://10.0.0.1:8080/", false),
            ("10.0.0.0/8", "http://10.1.2.3/", true),
            ("10.0.0.0/8", "http://11.1.2.3/", false),
            ("fd00::/8", "http://[fd00::1]/", true),
            ("fd00::1", "http://[fd00::1]/", true),
            ("[fd00::1]:80", "http://[fd00::1]/", true),
            (",,:80", "http://web.example/", false),
        ] {
            let proxies = proxies(&[("HTTP_PROXY", "http://proxy:3128"), ("NO_PROXY", no_proxy)]);
            let found = proxies.of(&Url::parse(url).unwrap());
            assert_eq!(found.is_none(), is_direct, "{no_proxy:?} {url}");
        }
    }

    #[test]
    fn the_scheme_of_the_url_chooses_the_proxy() {
        let proxies = proxies(&[("http_proxy", "one:1"), ("HTTPS_PROXY", "https://u:p@two:2/")]);
        for (url, proxy) in [("http://a/", "http://one:1/"), ("https://a/", "https://u:p@two:2/")] {
            let found = proxies.of(&Url::parse(url).unwrap()).map(Url::as_str);
            assert_eq!(found, Some(proxy));
        }
        assert!(Proxies::new(|_| None).of(&Url::parse("http://a/").unwrap()).is_none());
    }
}
