//! How clients reach a service as a whole: `endpoint_mode`, `x-publish`, and the ports that are forwarded.

use netspec::HostPort;

use super::deploy::text;
use super::draft::{Draft, Result};

const KEY: &str = "x-publish";

/// What `x-publish` asks for.
#[derive(Clone, Copy, Debug, Default)]
struct Publishing {
    /// `None` if it names neither `all` nor `home`.
    is_on_all_hosts: Option<bool>,
    is_balanced: bool,
}

impl Draft<'_> {
    pub(super) fn add_reach(&mut self, endpoint_mode: &str) -> Result {
        if !["", "vip", "dnsrr"].contains(&endpoint_mode) {
            let why = format!("deploy.endpoint_mode can't be {endpoint_mode:?}; use vip or dnsrr");
            return Err(self.refuse("deploy.endpoint_mode", &why));
        }
        let Publishing { is_on_all_hosts, is_balanced } = self.publishing()?;
        if self.is_one_off() {
            return Ok(());
        }

        // Docker publishes nothing for a container in the host's network.
        let ports = self.service.ports.iter().filter(|_| self.service.network_mode != "host");
        let ports = ports.filter(|port| port.mode != "host").filter_map(forwarded);
        let reach = &mut self.record.reach;
        reach.ports = ports.collect();
        reach.is_dnsrr = endpoint_mode == "dnsrr";
        reach.is_on_all_hosts =
            is_on_all_hosts.unwrap_or(self.has_swarms_defaults && !reach.ports.is_empty());
        reach.balances_ports = is_balanced;

        if reach.ports.is_empty() && (reach.is_on_all_hosts || is_balanced) {
            let word = if is_balanced { "balanced" } else { "all" };
            let why = format!(
                "x-publish: {word} needs a fixed TCP or UDP port without an address or mode: host, such as 80:80"
            );
            return Err(self.refuse(KEY, &why));
        }
        if is_balanced && self.context.lacks_balanced_ports {
            let why = "x-publish: balanced needs a later release on all servers and hosts; finish the upgrade first";
            return Err(self.refuse(KEY, why));
        }
        Ok(())
    }

    /// Reads `x-publish`, which is a word or a list of words.
    fn publishing(&self) -> Result<Publishing> {
        let Some((key, value)) = self.extension(KEY) else { return Ok(Publishing::default()) };
        let words = match value.as_array() {
            Some(words) if !words.is_empty() => words.as_slice(),
            _ => std::slice::from_ref(value),
        };

        let mut publishing = Publishing::default();
        for word in words.iter().map(text) {
            match word.as_str() {
                "balanced" => publishing.is_balanced = true,
                "all" | "home" if publishing.is_on_all_hosts.is_none() => {
                    publishing.is_on_all_hosts = Some(word == "all");
                }
                _ => {
                    let why = format!(
                        "x-publish must be all or home, balanced, or a list such as [all, balanced], not {value}"
                    );
                    return Err(self.refuse(&key, &why));
                }
            }
        }
        Ok(publishing)
    }
}

/// `None` for a port that no other host can forward to.
pub(super) fn forwarded(port: &compose::Port) -> Option<HostPort> {
    let protocol = if port.protocol.is_empty() { "tcp" } else { &port.protocol };
    HostPort::of_binding(&port.host_ip, &port.published, &protocol.to_lowercase())
}
