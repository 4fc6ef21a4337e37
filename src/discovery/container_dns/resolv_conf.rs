//! Reads the addresses of resolvers from `resolv.conf`.

use std::fs::File;
use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

/// The resolver that Docker runs in every container on a network that a user has created.
const DOCKER_RESOLVER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11));
/// The resolvers of a container if the host has none that a container can reach. Source: Docker,
/// "Networking overview", DNS services.
const PUBLIC_RESOLVERS: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(8, 8, 8, 8)), IpAddr::V4(Ipv4Addr::new(8, 8, 4, 4))];
/// Where a host has the resolvers that containers get. The first file may name only a resolver on
/// the host itself, and then the second one has the others.
const HOST_FILES: [&str; 2] = ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"];
/// Maximum number of resolvers that programs use. Source: resolv.conf(5), `MAXNS`.
const RESOLVERS_MAX: usize = 3;
/// Maximum number of bytes that are read of a file. Ordinary ones have a few hundred.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// The resolvers that a container may ask. `file` is its `resolv.conf`, if that is known already.
///
/// Docker's own resolver is always one of them, because a running container may join another
/// network.
pub(super) fn resolvers(file: Option<&Path>) -> Vec<IpAddr> {
    let mut found = match file.and_then(read) {
        Some(text) => parse(&text),
        None => host_resolvers(),
    };
    if !found.contains(&DOCKER_RESOLVER) {
        found.push(DOCKER_RESOLVER);
    }
    found
}

/// The resolvers that a container on Docker's default network gets from the host.
fn host_resolvers() -> Vec<IpAddr> {
    let files = HOST_FILES.iter().filter_map(|file| read(Path::new(file)));
    let mut found: Vec<_> =
        files.flat_map(|text| parse(&text)).filter(|resolver| !resolver.is_loopback()).collect();
    if found.is_empty() {
        found.extend(PUBLIC_RESOLVERS);
    }
    found.sort_unstable();
    found.dedup();
    found
}

/// Reads the beginning of a file. A container can make its file as long as the disk allows.
fn read(file: &Path) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    File::open(file).ok()?.take(FILE_BYTES_MAX).read_to_end(&mut text).ok()?;
    Some(text)
}

/// The addresses after the word `nameserver`. The text is untrusted, because a container can write
/// it.
fn parse(text: &[u8]) -> Vec<IpAddr> {
    let mut found = Vec::new();
    for line in String::from_utf8_lossy(text).lines() {
        let mut words = line.split_ascii_whitespace();
        // An address with a zone, such as `fe80::1%eth0`, can't be redirected and is left out.
        let address = (words.next() == Some("nameserver")).then(|| words.next()?.parse().ok());
        found.extend(address.flatten().filter(|address| !found.contains(address)));
    }
    found.truncate(RESOLVERS_MAX);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolvers_are_read() {
        for (text, resolvers) in [
            ("", &[][..]),
            (
                "# nameserver 1.1.1.1\nsearch lan\nnameserver 10.0.0.2\noptions ndots:0",
                &["10.0.0.2"],
            ),
            ("nameserver\t127.0.0.11 # Docker\r\nnameserver 127.0.0.11", &["127.0.0.11"]),
            ("nameserver fe80::1%eth0\nnameserver 2001:db8::1\nnameserver", &["2001:db8::1"]),
            ("nameserver 1.1.1.1;drop\nnameserver 1.1.1\nNAMESERVER 1.1.1.1", &[]),
            (
                "nameserver 1.0.0.1\nnameserver 1.0.0.2\nnameserver 1.0.0.3\nnameserver 1.0.0.4",
                &["1.0.0.1", "1.0.0.2", "1.0.0.3"],
            ),
        ] {
            let resolvers: Vec<IpAddr> = resolvers.iter().map(|one| one.parse().unwrap()).collect();
            assert_eq!(parse(text.as_bytes()), resolvers, "{text}");
        }
        assert_eq!(
            parse(b"nameserver 10.0.0.2\n\xff\xfe\0"),
            ["10.0.0.2".parse::<IpAddr>().unwrap()]
        );
    }

    #[test]
    fn the_resolver_of_docker_is_always_included() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "nameserver 10.0.0.2\n").unwrap();
        assert_eq!(
            resolvers(Some(file.path())),
            ["10.0.0.2".parse::<IpAddr>().unwrap(), DOCKER_RESOLVER]
        );
    }
}
