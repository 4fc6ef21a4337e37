//! The agent of a host: starts, stops, kills and restarts it.

use std::fs::{self, OpenOptions};
use std::process::{Child, ExitStatus, Stdio};

use super::{Host, seconds, wait_until};

/// The state of a host's agent.
#[derive(Default)]
pub(super) struct Agent {
    /// The options of the last start.
    options: String,
    /// The `nsenter` that runs the agent. It ends when the agent has ended, with the same status.
    process: Option<Child>,
}

impl Agent {
    /// Waits until the agent has ended and released its data folder. Returns `None` if none ran.
    pub(super) fn wait_for_exit(&mut self) -> Option<ExitStatus> {
        let mut process = self.process.take()?;
        let status = || process.try_wait().expect("the process has a status");
        wait_until("the agent ends", seconds(30), status, Option::is_some)
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // The agent ends with its host. Killing `nsenter` here would leave it without a parent.
        if let Some(mut process) = self.process.take() {
            std::thread::spawn(move || process.wait());
        }
    }
}

impl Host {
    /// Starts `portolan agent -docker` with the host's name, address and data folder, and these
    /// options, which bash splits. Does not wait until the agent answers.
    pub(crate) fn start_agent(&self, options: &str) {
        self.start_program("portolan", options);
    }

    /// The same with another program, such as an earlier release.
    pub(crate) fn start_program(&self, program: &str, options: &str) {
        let mut agent = self.agent.lock();
        assert!(agent.process.is_none(), "the agent of {} is running", self.name);
        let pid_file = self.file("agent.pid");
        fs::write(&pid_file, "").expect("the file can be emptied");
        // Linux shares the processors among sessions first. Without one of its own, as systemd gives it,
        // the agent would share its time with the commands of all tests.
        let line = format!(
            "echo $$ >'{}'; exec setsid {program} agent -docker -node={} -client=127.0.0.1 \
             -bind={} -data-dir='{}' {options}",
            pid_file.display(),
            self.name,
            self.address(),
            self.file("agent").display(),
        );
        let log = OpenOptions::new().create(true).append(true).open(self.file("agent.log"));
        let log = log.expect("the log can be opened");
        let mut command = self.engines("run");
        command.args(["--", "bash", "-c", &line]).stdin(Stdio::null());
        command.stdout(log.try_clone().expect("a second handle")).stderr(log);
        agent.process = Some(command.spawn().expect("`engines` starts"));
        options.clone_into(&mut agent.options);
        let pid = || fs::read_to_string(&pid_file).expect("the file exists");
        wait_until("the agent has a process", seconds(30), pid, |pid| pid.ends_with('\n'));
    }

    /// Starts an agent that has ended again, with the same options and data, and the program under test.
    pub(crate) fn restart_agent(&self) {
        let options = self.agent.lock().options.clone();
        self.start_agent(&options);
    }

    /// Like [`Host::start_agent`], with failpoints such as `a.b.after=abort`. Only the program of the tests has them.
    pub(crate) fn start_agent_with_failpoints(&self, failpoints: &str, options: &str) {
        let program = env!("CARGO_BIN_EXE_portolan");
        self.start_program(&format!("env 'FAILPOINTS={failpoints}' '{program}'"), options);
    }

    /// Like [`Host::restart_agent`], with failpoints.
    pub(crate) fn restart_agent_with_failpoints(&self, failpoints: &str) {
        let options = self.agent.lock().options.clone();
        self.start_agent_with_failpoints(failpoints, &options);
    }

    /// Boots a host again, and starts its agent beside its Engine, as systemd does. An Engine that starts
    /// alone waits for the driver of its networks.
    pub(crate) fn power_on_with_agent(&self) {
        std::thread::scope(|scope| {
            scope.spawn(|| self.power_on());
            self.wait_for_success("test -e /run/docker.pid", seconds(30));
            self.restart_agent();
        });
    }

    /// Sends SIGTERM to the agent, and waits until it has ended.
    pub(crate) fn stop_agent(&self) -> ExitStatus {
        self.end_agent("TERM")
    }

    /// Sends SIGKILL to the agent, and waits until it has ended.
    pub(crate) fn kill_agent(&self) {
        self.end_agent("KILL");
    }

    /// Waits until an agent has ended that something else has stopped.
    pub(crate) fn wait_for_agent(&self) {
        self.agent.lock().wait_for_exit();
    }

    /// The log of the agent, over all its starts.
    pub(crate) fn agent_log(&self) -> String {
        fs::read_to_string(self.file("agent.log")).expect("an agent was started")
    }

    fn end_agent(&self, signal: &str) -> ExitStatus {
        let mut agent = self.agent.lock();
        assert!(agent.process.is_some(), "no agent is running on {}", self.name);
        self.run(&format!("kill -{signal} $(cat '{}')", self.file("agent.pid").display()));
        agent.wait_for_exit().expect("the agent was running")
    }
}
