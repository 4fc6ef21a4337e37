//! The real ZooKeeper 3.8 and its clients, which `tests/peers/get --clients` fetches.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use tokio::process::Command;

use super::ensemble::word;
use crate::clients::program::Program;
use crate::harness::{free_address, skip, until};
use crate::real_clients::peers;

const JAVA: &str = "/usr/bin/java";
/// These options make a short-lived JVM cheap.
const JAVA_OPTIONS: &str = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xmx512m";
/// ZooKeeper with what it needs for TLS, Curator, and a logger.
const JARS: &str = "zookeeper netty-codec netty-resolver netty-transport-native-unix-common \
    curator-client curator-framework curator-recipes curator-x-discovery guava slf4j-simple";
const KAZOO: &str = "/usr/lib/python3/dist-packages/kazoo";
const START_LIMIT: Duration = Duration::from_mins(2);

/// ZooKeeper's programs. A child of one of their commands is killed when it is dropped.
pub(crate) struct Release {
    cli: PathBuf,
    class_path: String,
    python: PathBuf,
}

impl Release {
    /// If a program is missing, the test is reported as skipped.
    pub(crate) fn find() -> Option<Self> {
        let cli = peers().join("zookeeper/usr/share/zookeeper/bin/zkCli.sh");
        let jars: Vec<_> =
            JARS.split(' ').map(|name| format!("/usr/share/java/{name}.jar")).collect();
        let installed = jars.iter().map(String::as_str).chain([JAVA, KAZOO]).map(Path::new);
        if let Some(missing) = installed.chain([cli.as_path()]).find(|path| !path.exists()) {
            let why = format!("no {} (tests/peers/get --clients)", missing.display());
            skip(std::thread::current().name().unwrap_or("a test"), &why);
            return None;
        }
        Some(Self { cli, class_path: jars.join(":"), python: "/usr/bin/python3".into() })
    }

    /// Java with ZooKeeper and Curator. The caller adds properties, then a class or a source file.
    pub(crate) fn java(&self) -> Command {
        let mut command = clean_command(Path::new(JAVA));
        command.args(JAVA_OPTIONS.split(' ')).args(["-cp", &self.class_path]);
        command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
        command
    }

    /// `zkCli.sh`, which takes one command as arguments or many on its standard input.
    pub(crate) fn cli(&self, servers: &str) -> Command {
        let mut command = clean_command(&self.cli);
        command.env("JVMFLAGS", JAVA_OPTIONS).args(["-server", servers]);
        command
    }

    /// The Python that has kazoo and pure-sasl.
    pub(crate) fn python(&self) -> Command {
        let mut command = clean_command(&self.python);
        command.arg("-uB");
        command
    }

    /// Starts a single server and waits for it. `settings` are more lines of its `zoo.cfg`.
    pub(crate) async fn start(&self, settings: &[&str]) -> RealZooKeeper {
        let address = SocketAddr::from((free_address(), 2181));
        let folder = TempDir::with_prefix("portolan-zookeeper-").expect("a temporary folder");
        let program = Program::start_in("ZooKeeper", folder, |folder| {
            let text = format!(
                "dataDir={}\nclientPortAddress={}\nclientPort=2181\ntickTime=2000\nforceSync=no\n\
                 admin.enableServer=false\n4lw.commands.whitelist=*\nextendedTypesEnabled=true\n{}\n",
                folder.display(),
                address.ip(),
                settings.join("\n")
            );
            let file = folder.join("zoo.cfg");
            std::fs::write(&file, text).expect("the settings are written");
            let mut command = self.java();
            command.arg("org.apache.zookeeper.server.ZooKeeperServerMain").arg(file);
            command
        });
        let probe = || async { word(address, "srvr").await.filter(|text| text.contains("Mode: ")) };
        until("ZooKeeper serves", START_LIMIT, probe).await;
        RealZooKeeper { address, _program: program }
    }
}

fn clean_command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", "/usr/bin:/bin").env("LANG", "C.UTF-8").kill_on_drop(true);
    command
}

/// A running ZooKeeper. Dropping it kills it.
pub(crate) struct RealZooKeeper {
    address: SocketAddr,
    _program: Program,
}

impl RealZooKeeper {
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }
}
