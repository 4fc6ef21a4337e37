//! The folder from which Caddy serves. A running Caddy may have the configuration of an earlier version, so
//! these names are a stored format.
//!
//! | file | content |
//! |---|---|
//! | `caddy.json` | the configuration for Caddy's next start |
//! | `hosts/NAME/PATH/@SCHEME,TARGET,PORT` | none; it is a route |
//! | `hosts/NAME/PATH/@!SCHEME,ADDRESS,PORT` | none; it is the same route with the service's address |
//! | `boot` | the id of the boot in which the kernel balances these addresses |
//! | `hosts/NAME/=THUMBPRINT` | none; the name's challenges are answered |
//! | `keys/NAME` | the certificate and its key |
//!
//! Caddy takes the first file of a route in the alphabet, and so the address if there is one. That works
//! without the agent, which a name doesn't. After a reboot without the servers, only the name works.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use model::ingress::{Bundle, Entry, Route, Tls, is_host};

use super::caddy;

pub(super) const CONFIGURATION: &str = "caddy.json";
const BOOT: &str = "boot";

/// Contents by their paths in the folder.
pub(super) type Files = BTreeMap<PathBuf, String>;

/// The address of each target that the kernel balances.
pub(super) type Addresses = BTreeMap<String, IpAddr>;

/// The files for an entry. What could name another file is left out.
pub(super) fn files(
    entry: &Entry,
    bundles: &BTreeMap<String, Bundle>,
    addresses: &Addresses,
) -> Files {
    let configuration = caddy::configuration().to_string();
    let mut files = Files::from([(CONFIGURATION.into(), configuration), (BOOT.into(), boot_id())]);
    for route in entry.routes.iter().filter(|route| route.is_valid()) {
        let Route { host, path, target, port, tls, .. } = route;
        let scheme = if *tls == Tls::Off { "http" } else { "https" };
        // The dot keeps the resolver from trying search domains.
        let by_name = format!("@{scheme},{target}.,{port}");
        let by_address =
            addresses.get(target).map(|address| format!("@!{scheme},{address},{port}"));
        for name in by_address.into_iter().chain([by_name]) {
            files.insert(format!("hosts/{host}{path}/{name}").into(), String::new());
        }
    }
    for (name, thumbprint) in entry.names.iter().filter(|(name, _)| is_host(name)) {
        if !thumbprint.is_empty() && !thumbprint.contains('/') {
            files.insert(format!("hosts/{name}/={thumbprint}").into(), String::new());
        }
        if let Some(Bundle { chain, key }) = bundles.get(name) {
            files.insert(
                format!("keys/{name}").into(),
                blocks(chain, "CERTIFICATE") + &blocks(key, "PRIVATE KEY"),
            );
        }
    }
    files
}

/// The blocks of PEM whose label ends with `kind`. Caddy refuses a file with others, such as parameters.
fn blocks(text: &str, kind: &str) -> String {
    let (mut kept, mut is_inside) = (String::new(), false);
    for line in text.lines().map(|line| line.trim_start_matches('\u{feff}').trim()) {
        is_inside |= line.starts_with("-----BEGIN ") && line.ends_with(&format!(" {kind}-----"));
        if is_inside {
            kept.extend([line, "\n"]);
        }
        is_inside &= !line.starts_with("-----END ");
    }
    kept
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

/// Removes the addresses of an earlier boot.
pub(super) fn forget_addresses(folder: &Path) -> io::Result<()> {
    if !fs::read_to_string(folder.join(BOOT)).is_ok_and(|id| id != boot_id()) {
        return Ok(());
    }
    let mut all = add(folder, &Files::new())?;
    all.retain(|path| path.to_string_lossy().contains("/@!"));
    remove(folder, &all)
}

/// Writes the files that are missing or differ, each in one step. Returns the files that are too many.
pub(super) fn add(folder: &Path, files: &Files) -> io::Result<Vec<PathBuf>> {
    for (name, content) in files {
        let (path, new) = (folder.join(name), folder.join("new"));
        if fs::read(&path).is_ok_and(|found| found == content.as_bytes()) {
            continue;
        }
        let parent = path.parent().unwrap_or(folder);
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(content.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, &path)?;
        File::open(parent)?.sync_all()?;
    }
    let (mut stale, mut folders) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(next) = folders.pop() {
        for found in fs::read_dir(folder.join(&next))? {
            let found = found?;
            let name = next.join(found.file_name());
            if found.file_type()?.is_dir() {
                folders.push(name);
            } else if !files.contains_key(&name) {
                stale.push(name);
            }
        }
    }
    Ok(stale)
}

/// Removes files, and the folders that are empty then.
pub(super) fn remove(folder: &Path, stale: &[PathBuf]) -> io::Result<()> {
    for name in stale {
        fs::remove_file(folder.join(name))?;
        for parent in name.ancestors().skip(1).filter(|folder| *folder != Path::new("")) {
            drop(fs::remove_dir(folder.join(parent))); // it fails for one that has files
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caddy_gets_only_certificates_and_keys() {
        let block = |label: &str| format!("-----BEGIN {label}-----\nAAAA\n-----END {label}-----\n");
        let all =
            ["CERTIFICATE", "DH PARAMETERS", "EC PARAMETERS", "EC PRIVATE KEY", "CERTIFICATE"];
        let file = format!("subject=a\n{}", all.map(block).concat()).replace('\n', "\r\n");
        assert_eq!(blocks(&file, "CERTIFICATE"), block("CERTIFICATE").repeat(2));
        assert_eq!(blocks(&file, "PRIVATE KEY"), block("EC PRIVATE KEY"));
    }

    fn route(host: &str, path: &str, tls: Tls) -> Route {
        let (network, target) = ("n".to_owned(), "web.n".to_owned());
        Route { host: host.to_owned(), path: path.to_owned(), network, target, port: 80, tls }
    }

    #[test]
    fn the_folder_has_the_routes_and_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
        let write = |routes: &[Route]| {
            let names =
                routes.iter().map(|route| (route.host.clone(), "print".to_owned())).collect();
            let entry = Entry { routes: routes.to_vec(), names, ..Entry::default() };
            let addresses = [("web.n".to_owned(), [10, 0, 0, 1].into())].into();
            let files = files(&entry, &[("a.b".to_owned(), Bundle::default())].into(), &addresses);
            remove(folder.path(), &add(folder.path(), &files).unwrap()).unwrap();
            assert!(files.keys().all(|name| folder.path().join(name).is_file()));
            files.keys().map(|name| name.display().to_string()).collect::<Vec<_>>().join(" ")
        };
        let routes = [route("a.b", "/x", Tls::Acme), route("..", "", Tls::Off)];
        let (by_address, by_name) =
            ("hosts/a.b/x/@!https,10.0.0.1,80", "hosts/a.b/x/@https,web.n.,80");
        assert_eq!(
            write(&routes),
            format!("boot caddy.json hosts/a.b/=print {by_address} {by_name} keys/a.b")
        );
        let are_kept = || {
            forget_addresses(folder.path()).unwrap();
            [by_address, by_name].map(|name| folder.path().join(name).exists())
        };
        assert_eq!(are_kept(), [true, true]);
        fs::write(folder.path().join("boot"), "earlier").unwrap();
        assert_eq!(are_kept(), [false, true]);
        assert_eq!(write(&[]), "boot caddy.json");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
    }
}
