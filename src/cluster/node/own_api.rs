//! The address at which the watches reach the HTTP API of their own agent.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::sync::{Arc, Weak};

use agent::OwnApi;
use config::ListenAddress;
use http_server::Listener;
use parking_lot::Mutex;

/// The addresses of all listeners. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct OwnAddresses(Arc<Mutex<Vec<Weak<ListenAddress>>>>);

impl OwnAddresses {
    /// Adds the address of a listener, until the returned value is dropped.
    pub(super) fn add(&self, listener: &Listener) -> Option<Arc<ListenAddress>> {
        let address = Arc::new(match listener {
            Listener::Tcp(tcp) => ListenAddress::Ip(tcp.local_addr().ok()?),
            Listener::Unix(unix) => {
                ListenAddress::Unix(unix.local_addr().ok()?.as_pathname()?.into())
            }
        });
        let mut all = self.0.lock();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(&address));
        Some(address)
    }

    /// A function that returns the first address that can be used at that moment.
    pub(super) fn for_watches(&self) -> OwnApi {
        let all = Arc::clone(&self.0);
        Arc::new(move || all.lock().iter().find_map(|address| url(&*address.upgrade()?)))
    }
}

fn url(address: &ListenAddress) -> Option<String> {
    let ListenAddress::Ip(mut at) = *address else { return Some(address.to_string()) };
    match at.ip() {
        IpAddr::V4(any) if any.is_unspecified() => at.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(any) if any.is_unspecified() => at.set_ip(Ipv6Addr::LOCALHOST.into()),
        // A URL can't name a zone.
        IpAddr::V6(ip) if ip.is_unicast_link_local() => return None,
        // An address that this host lacks may be that of another host.
        ip => drop(UdpSocket::bind((ip, 0)).ok()?),
    }
    Some(format!("http://{at}"))
}
