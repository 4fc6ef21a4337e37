//! Turns the facts of a host into what will be done there, and what stands in the way.
//!
//! A host without Docker gets `docker.io` with apt. With dnf it gets `docker-ce`, `moby-engine` or `docker`. No repository is added.
//! If dnf offers no Docker, the command stops. If it offers no restic, the command goes on, because only backups need restic.
//! It also goes on without `btrfs-progs`, which only `x-standby` needs.

use std::fmt;
use std::rc::Rc;

use super::dialog::Dialog;
use super::facts::{Facts, VERSION, is_older};
use super::packages::{Package, Packages};

const GLIBC_MIN: &str = "2.31";
/// The kernel of Ubuntu 20.04, the oldest system with that glibc.
const KERNEL_MIN: &str = "5.4";
/// The room for Docker, restic and Portolan with their packages, in MiB.
const INSTALL_MIB: u64 = 1024;
/// The room for a second program and its package, in MiB.
const UPGRADE_MIB: u64 = 300;
/// The difference between clocks that is worth a warning, in seconds.
const CLOCK_WARNING_SECONDS: u64 = 30;
const PORTS: [(&str, &[u16]); 2] =
    [("tcp", &[8300, 8301, 8500, 8600]), ("udp", &[4789, 4790, 8301, 8600])];
const OPEN_UFW: &str = "ufw allow 8300,8301/tcp && ufw allow 4789,4790,8301/udp";
const OPEN_FIREWALLD: &str = "firewall-cmd --permanent --add-port=8300-8301/tcp --add-port=4789-4790/udp \
                              --add-port=8301/udp && firewall-cmd --reload";

/// What a command will do with one host.
#[derive(Default)]
pub(super) struct Plan {
    heading: String,
    /// What the package manager installs: `docker`, `restic` or both.
    pub(super) tools: Vec<&'static str>,
    /// Whether the package manager tries to install `btrfs-progs`.
    pub(super) installs_btrfs: bool,
    /// Whether dnf installs the modules of the kernel without which Docker doesn't start.
    pub(super) installs_modules: bool,
    pub(super) starts_docker: bool,
    package_name: Option<String>,
    pub(super) package: Option<Rc<Package>>,
    /// What follows the installation.
    pub(super) actions: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) obstacles: Vec<String>,
    /// Why the command asks in spite of `--yes`.
    pub(super) risk: Option<&'static str>,
}

impl Plan {
    /// A plan that installs nothing.
    pub(super) fn new(login: &str, facts: &Facts) -> Self {
        let [name, system, processor] = ["name", "system", "processor"].map(|key| facts.get(key));
        Self { heading: format!("{name} ({login}): {system}, {processor}"), ..Self::default() }
    }

    /// A plan for what concerns all hosts.
    pub(super) fn of_cluster() -> Self {
        Self { heading: "The whole cluster".to_owned(), ..Self::default() }
    }

    /// Adds all that a host needs before it enters a cluster.
    pub(super) fn install(&mut self, facts: &Facts) {
        self.check_system(facts, INSTALL_MIB);
        self.check_kernel(facts);
        self.check_ports(facts);
        if facts.get("name").split('.').next() == Some("localhost") {
            self.refuse("it has no host name. Run there: hostnamectl set-hostname NAME");
        }
        if facts.has("docker-snap") {
            self.refuse("its Docker is a snap, which Portolan can't use. Remove that first");
        }
        self.tools = ["docker", "restic"].into_iter().filter(|tool| !facts.has(tool)).collect();
        self.installs_btrfs = !facts.has("btrfs");
        self.installs_modules = facts.get("lacks") == "docker-modules";
        self.starts_docker = true;
    }

    pub(super) fn upgrade(&mut self, facts: &Facts) {
        self.check_system(facts, UPGRADE_MIB);
        if facts.get("installed").is_empty() && !facts.has("half-installed") {
            self.refuse("its Portolan is not from a package. Replace the binary, and restart it");
        }
    }

    /// Reads or downloads the package, if the host needs one.
    pub(super) async fn with_package(
        mut self,
        packages: &mut Packages,
        dialog: &Dialog<'_, '_>,
    ) -> Self {
        let Some(name) = &self.package_name else { return self };
        match packages.load(name, |url| dialog.print(format_args!("Downloading {url}"))).await {
            Ok(package) => self.package = Some(package),
            Err(error) => self.refuse(format!("{error:#}")),
        }
        self
    }

    pub(super) fn refuse(&mut self, why: impl Into<String>) {
        self.obstacles.push(why.into());
    }

    /// Refuses a flag that would change a setting of a member.
    pub(super) fn keep(&mut self, facts: &Facts, key: &'static str, wanted: Option<impl ToString>) {
        if let Some(wanted) = wanted.map(|value| value.to_string())
            && wanted != facts.get(key)
            && !(key == "advertise_addr"
                && facts.get(key).is_empty()
                && wanted == facts.get("bind_addr"))
        {
            self.refuse(format!(
                "it is a member already, and its {key} in /etc/portolan is not {wanted}. Leave that flag out"
            ));
        }
    }

    fn check_system(&mut self, facts: &Facts, needed_mib: u64) {
        if !facts.has("systemd") {
            self.refuse("it does not run systemd, which the package needs");
        }
        if facts.get("manager").is_empty() {
            self.refuse("it has neither apt nor dnf. Install Portolan there from the tar archive");
        }
        match facts.get("processor") {
            "x86_64" if !facts.has("x86-64-v2") => self.refuse(
                "its CPU lacks the level x86-64-v2. Give a virtual machine the type \"host\"",
            ),
            "x86_64" | "aarch64" => {}
            _ => {
                self.refuse("there are packages only for the CPU architectures x86_64 and aarch64");
            }
        }
        if is_older(facts.get("glibc"), GLIBC_MIN) {
            self.refuse(format!(
                "it lacks glibc {GLIBC_MIN} or later. Use at least Debian 12, Ubuntu 20.04 or RHEL 9"
            ));
        }
        let free_mib = facts.get("free_kib").parse().map_or(u64::MAX, |kib: u64| kib / 1024);
        if free_mib < needed_mib {
            self.refuse(format!(
                "it needs {needed_mib} MiB of free disk in /usr and /var, and has {free_mib} MiB"
            ));
        }
        let seconds = facts.clock_difference();
        if seconds > CLOCK_WARNING_SECONDS {
            self.warnings.push(format!(
                "its clock differs from this machine's by {seconds} s, so it may refuse package lists \
                 and certificates. Run there: timedatectl set-ntp true"
            ));
        }
        let installed = facts.get("installed");
        if is_older(VERSION, installed) {
            self.refuse(format!("it has Portolan {installed}. Use that version on this machine"));
        } else if installed != VERSION {
            self.package_name = facts.package_name();
        }
    }

    fn check_kernel(&mut self, facts: &Facts) {
        if is_older(facts.get("kernel"), KERNEL_MIN) {
            self.warnings
                .push(format!("its kernel is older than {KERNEL_MIN}, so networks may fail"));
        }
        for module in facts.all("lacks_module") {
            let feature = match module {
                "vxlan" => "overlay networks",
                "wireguard" => "the encryption between hosts",
                _ => "the addresses of services",
            };
            self.warnings.push(format!("its kernel lacks the module {module}, for {feature}"));
        }
    }

    fn check_ports(&mut self, facts: &Facts) {
        // The kernel keeps the devices of an earlier cluster, which the agent takes over.
        let is_own = |port: u16| matches!(port, 4789 | 4790) && !facts.get("installed").is_empty();
        // After an interrupted command, the agent itself has the ports.
        for (protocol, ports) in PORTS.into_iter().filter(|_| !facts.has("cluster")) {
            for port in
                ports.iter().filter(|port| facts.listens(protocol, **port) && !is_own(**port))
            {
                self.refuse(format!(
                    "port {port}/{protocol} is in use. \"ss -tulpn\" there names the program"
                ));
            }
        }
        for firewall in facts.all("firewall") {
            let command = if firewall == "ufw" { OPEN_UFW } else { OPEN_FIREWALLD };
            self.warnings.push(format!(
                "{firewall} is active. It must let the other hosts reach 8300 and 8301/tcp, and 8301, 4789 and 4790/udp. \
                 To open these to everybody, run there: {command}"
            ));
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.heading)?;
        if self.obstacles.is_empty() {
            if self.installs_modules {
                out.write_str("\n  - install kernel-modules-extra, which Docker needs")?;
            }
            if !self.tools.is_empty() {
                write!(out, "\n  - install {} from its repositories", self.tools.join(" and "))?;
            }
            if self.installs_btrfs {
                out.write_str("\n  - install btrfs-progs, if its repositories have it")?;
            }
            if let Some(package) = &self.package {
                let sum = if package.is_verified { "matches" } else { "there is no" };
                write!(out, "\n  - install {} ({sum} SHA256SUMS)", package.source)?;
            }
            self.actions.iter().try_for_each(|action| write!(out, "\n  - {action}"))?;
        }
        self.warnings.iter().try_for_each(|warning| write!(out, "\n  WARNING  {warning}"))?;
        self.obstacles.iter().try_for_each(|obstacle| write!(out, "\n  PROBLEM  {obstacle}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BARE: &str = "name=h1 processor=x86_64 kernel=5.10.0-28-amd64 glibc=2.31 free_kib=9000000 \
                        has=systemd has=x86-64-v2 manager=apt tcp=0016 time=1010";

    fn plan(without: &str, with: &str) -> Plan {
        let facts =
            Facts::new(format!("{} {with}", BARE.replace(without, "")).replace(' ', "\n"), 1000);
        let mut plan = Plan::new("root@h1", &facts);
        plan.install(&facts);
        plan
    }

    #[test]
    fn each_defect_of_a_host_gives_one_finding() {
        for (without, with, expected) in [
            ("has=systemd", "", "PROBLEM  it does not run systemd"),
            ("manager=apt", "", "PROBLEM  it has neither"),
            ("has=x86-64-v2", "", "PROBLEM  its CPU"),
            ("", "processor=armv7l", "PROBLEM  there are packages only"),
            ("", "glibc=2.4", "PROBLEM  it lacks glibc"),
            ("", "glibc=", "PROBLEM  it lacks glibc"),
            ("", "free_kib=204800", "and has 200 MiB"),
            ("", "tcp=2134", "PROBLEM  port 8500/tcp"),
            ("", "udp=12B5", "PROBLEM  port 4789/udp"),
            ("", "name=localhost.localdomain", "PROBLEM  it has no host name"),
            ("", "has=docker-snap", "PROBLEM  its Docker"),
            ("", "installed=100.0.0", "PROBLEM  it has Portolan 100"),
            ("", "time=900", "by 100 s"),
            ("", "kernel=4.19.0", "WARNING  its kernel is older"),
            ("", "lacks_module=vxlan", "WARNING  its kernel lacks"),
            ("", "firewall=ufw", "run there: ufw allow"),
            ("", "firewall=firewalld", "run there: firewall-cmd"),
        ] {
            let plan = plan(without, with);
            assert!(plan.to_string().contains(expected), "{plan}");
            assert_eq!(plan.warnings.len() + plan.obstacles.len(), 1, "{plan}");
        }
    }

    #[test]
    fn only_what_a_host_lacks_is_installed() {
        let arm = plan("has=x86-64-v2", "manager=dnf processor=aarch64 has=docker");
        assert_eq!((arm.tools, arm.obstacles), (vec!["restic"], vec![]));
        assert_eq!(arm.package_name, Some(format!("portolan-{VERSION}-1.aarch64.rpm")));
        let again = plan("", &format!("installed={VERSION} has=cluster has=btrfs tcp=2134"));
        assert!(arm.installs_btrfs && !again.installs_btrfs);
        assert!(plan("", "lacks=docker-modules").installs_modules && !arm.installs_modules);
        assert_eq!((again.package_name, again.obstacles), (None, vec![]));
    }
}
