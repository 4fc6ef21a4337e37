//! `status`: says on one screen whether the cluster is well, and if not, what is wrong.

use anyhow::Result;
use cli_base::columns::printable;
use cli_base::console::{Console, DONE};
use cli_base::hints::Cause;
use cli_base::listing::Listing;
use cli_base::target::Target;
use status::{Problem, Report, Urgency};

/// Maximum number of problems that the screen shows. `--json` has them all.
const SHOWN_MAX: usize = 15;
/// Maximum length of a problem on the screen, in characters. The commands for a recovery need about 800.
const PROBLEM_CHARS_MAX: usize = 1200;

/// Shows the cluster's health and problems.
///
/// The most urgent problem comes first.
///
/// The exit code is made for monitoring: 0 if all is well, 1 for warnings, 2 if something fails, 3
/// if the agent can't be asked. "network check" tests the networks between containers.
#[derive(Debug, clap::Args)]
pub(super) struct Status {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    listing: Listing,
    /// List what the loss of each host would interrupt or lose, and what prevents that. The exit code is 0.
    #[arg(long = "what-if")]
    what_if: bool,
    /// With --what-if: only this host.
    #[arg(value_name = "HOST")]
    args: Vec<String>,
}

/// Shows the leader's name and address.
#[derive(Debug, clap::Args)]
pub(super) struct Leader {
    #[command(flatten)]
    target: Target,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// The exit code if the agent does not answer.
const UNKNOWN: u8 = 3;

impl Status {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if self.args.len() > self.what_if.into() {
            return console.wrong_number_of_arguments(self.what_if.into(), self.args.len());
        }
        let api = self.target.open_in_own_datacenter().await?;
        if self.what_if {
            let host = self.args.first().map(String::as_str);
            return super::what_if::run(&api, host, self.listing.is_json(), console).await;
        }

        let report = match Report::read(&api).await {
            Ok(report) => report,
            Err(error) => {
                let silence =
                    if api.has_remote_servers() { Cause::NoServer } else { Cause::NoAgent };
                let timed_out = error.is::<tokio::time::error::Elapsed>().then_some(silence);
                console
                    .because(timed_out.or_else(|| Cause::of(&error)))
                    .print_error(format_args!("{error:#}"))?;
                return Ok(UNKNOWN);
            }
        };
        let problems = report.problems();
        if self.listing.is_json() {
            console.print(report.json(&problems))?;
        } else {
            console.print(report.summary())?;
            print_problems(&problems, console)?;
            let summaries =
                [report.datacenters_summary(), report.etcd_summary(), report.zookeeper_summary()];
            let notes = report
                .healings()
                .into_iter()
                .chain(report.slow_servers())
                .chain(report.ready_standbys())
                .chain(summaries.into_iter().flatten());
            for note in notes.chain(report.backups.clone()).chain(report.local_users()) {
                console.print(printable(&note).take(PROBLEM_CHARS_MAX).collect::<String>())?;
            }
            if report.has_critical_checks() {
                console.print(
                    "DNS leaves out critical services, and those of lost hosts. \
                     \"portolan catalog instances\" lists them.\n\
                     Containers set their checks with SERVICE_CHECK_…, see \"portolan docker --help\" on a host.",
                )?;
            }
            if report.leader().is_some() && super::network::exists_any(&api).await {
                if report.is_traffic_undecided {
                    console.print(
                        "The traffic between hosts is not encrypted. \"portolan secure --traffic\" encrypts it, and \
                         --traffic=false declines that.",
                    )?;
                }
                console.print("Networks are not tested here: run \"portolan network check\".")?;
            }
            if !report.covers_projects() {
                console.print(
                    "Compose projects are not tested here: run this command with sudo on a server.",
                )?;
            }
        }
        Ok(problems.iter().map(|problem| problem.urgency as u8).max().unwrap_or_default())
    }
}

impl Leader {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        let report = Report::read(&self.target.open_in_own_datacenter().await?).await?;
        let Some(address) = report.leader() else {
            return console.fail("There is no leader. \"status\" says what is wrong.");
        };
        console.print(format_args!("{}  {address}", report.leader_name()))?;
        Ok(DONE)
    }
}

fn print_problems(problems: &[Problem], console: &mut Console<'_>) -> Result<()> {
    if problems.is_empty() {
        return console.print("All is well.");
    }
    for problem in problems.iter().take(SHOWN_MAX) {
        let mark = if problem.urgency == Urgency::Critical { "CRITICAL" } else { "WARNING " };
        let what: String = printable(&problem.cause.to_string()).take(PROBLEM_CHARS_MAX).collect();
        console.print(format_args!("{mark}  {what}"))?;
    }
    let more = problems.len().saturating_sub(SHOWN_MAX);
    if more > 0 {
        console.print(format_args!("and {more} more; --json shows all"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    const AGENT: (u16, &str) = (200, r#"{"Config":{"Datacenter":"dc1"}}"#);
    const SERVICES: (u16, &str) = (200, r#"{"consul":[],"web":["a"]}"#);
    /// An agent of an earlier release doesn't know the conditions of the servers.
    const NO_CONDITIONS: (u16, &str) =
        (404, "Invalid URL path: not a recognized HTTP API endpoint");
    const NO_DAMAGE: (u16, &str) = (200, r#"{"found":[],"silent":[]}"#);

    fn members(lost: u8, version: &str) -> String {
        format!(
            r#"[{{"Name":"h1","Addr":"10.0.0.1","Status":1,
                "Tags":{{"role":"consul","port":"8300","portolan":"0.2.0"}}}},
              {{"Name":"h2","Addr":"10.0.0.2","Status":{lost},
                "Tags":{{"role":"node","id":"2","portolan":"{version}"}}}}]"#
        )
    }

    fn status(line: &[&str], members: &str, leader: &str, checks: &str) -> (u8, String) {
        let nodes = (200, r#"[{"Node":"h1","ID":""},{"Node":"H2","ID":"2"}]"#);
        let last = if leader == "\"\"" { (200, r#"{"Servers":[]}"#) } else { (200, "[]") };
        let mut answers =
            vec![AGENT, (200, members), (200, leader), SERVICES, (200, checks), nodes, last];
        answers.extend((leader != "\"\"").then_some(NO_CONDITIONS));
        answers.push(NO_DAMAGE);
        let (code, out, err, _) = COMMANDS.run_with(line, &answers);
        assert_eq!(err, "");
        (code, out)
    }

    #[test]
    fn only_an_earlier_version_or_a_refusal_excuses_the_networks() {
        let (members, leader) = (members(1, "0.2.0"), (200, "\"10.0.0.1:8300\""));
        for (answer, expected) in [(404, 0), (403, 0), (500, 2)] {
            let none = (200, "[]");
            let answers = [
                AGENT,
                (200, &*members),
                leader,
                SERVICES,
                none,
                none,
                (answer, "no"),
                NO_CONDITIONS,
                NO_DAMAGE,
            ];
            let (code, out, _, _) = COMMANDS.run_with(&["status"], &answers);
            assert_eq!((code, out.contains("networks can't be read")), (expected, expected == 2));
        }
    }

    #[test]
    fn a_standby_that_is_ready_has_a_line() {
        let agent = (200, r#"{"Config":{"Datacenter":"dc1"},"DebugConfig":{"DevMode":true}}"#);
        let summary = r#"{"standbys":[{"project":"p","active_host":"h1","behind_ms":7,"is_ready":true,"text":"it is on h2"}]}"#;
        let members = members(1, "0.2.0");
        let leader = (200, "\"10.0.0.1:8300\"");
        let none = (200, "[]");
        let mut answers = vec![agent, (200, &*members), leader, SERVICES, none, none, none];
        answers.extend([(200, summary), NO_CONDITIONS, NO_DAMAGE]);

        let (code, out, ..) = COMMANDS.run_with(&["status"], &answers);
        assert!(code == 0 && out.contains("\np has its data on h1; it is on h2.\n"), "{out}");
        let (_, out, ..) = COMMANDS.run_with(&["status", "--json"], &answers);
        let report: serde_json::Value = serde_json::from_str(&out).unwrap();
        assert_eq!(report["Standbys"][0]["BehindMilliseconds"], 7);
    }

    #[test]
    fn the_leader_is_named() {
        let shown = status(&["leader"], &members(1, "0.2.0"), "\"10.0.0.1:8300\"", "[]");
        assert_eq!(shown, (0, "h1  10.0.0.1:8300\n".to_owned()));
    }

    #[test]
    fn a_healthy_cluster_is_two_lines() {
        let checks = r#"[{"Node":"h1","CheckID":"serfHealth","Name":"alive","Status":"passing"}]"#;
        let (code, out) = status(&["status"], &members(1, "0.2.0"), "\"10.0.0.1:8300\"", checks);
        let want = "dc1: 2 hosts with 1 server, leader h1; 2 services\nAll is well.\n";
        assert_eq!((code, out.as_str()), (0, want));
    }

    #[test]
    fn problems_are_listed_by_urgency() {
        let checks = r#"[
            {"Node":"h1","CheckID":"disk","Name":"","Status":"warning","Output":"\n90 % full\nmore"},
            {"Node":"h1","CheckID":"c","Name":"HTTP","Status":"critical","ServiceName":"web",
             "Output":"refused\u001b[2J"},
            {"Node":"h2","CheckID":"d","Name":"lost with its host","Status":"critical"}]"#;
        let (code, out) = status(&["status"], &members(4, "0.2.0"), "\"\"", checks);
        let want = "dc1: 1 host with 1 server, leader none; 2 services\n\
            CRITICAL  there is no leader: nothing can be written. A quorum, more than half of the servers, must run and reach each other\n\
            CRITICAL  host h2 (10.0.0.2) does not answer. If it runs, \"portolan status\" there says why\n\
            CRITICAL  service web on h1 is critical, check \"HTTP\": refused[2J\n\
            WARNING   host h1 is warning, check \"disk\": 90 % full\n\
            DNS leaves out critical services, and those of lost hosts. \"portolan catalog instances\" lists them.\n\
            Containers set their checks with SERVICE_CHECK_…, see \"portolan docker --help\" on a host.\n";
        assert_eq!((code, out.as_str()), (2, want));
    }

    #[test]
    fn a_host_whose_name_another_node_has_is_a_warning() {
        let members = members(1, "0.2.0").replace(r#""id":"2""#, r#""id":"3""#);
        let (code, out) = status(&["status"], &members, "\"10.0.0.1:8300\"", "[]");
        assert!(
            code == 1 && out.contains("host h2 (10.0.0.2) can't register its services"),
            "{out}"
        );
    }

    #[test]
    fn versions_that_differ_are_a_warning_in_json_too() {
        let members = members(1, "0.1.0");
        let (code, out) = status(&["status", "-json"], &members, "\"10.0.0.1:8300\"", "[]");
        let report: serde_json::Value = serde_json::from_str(&out).unwrap();
        let problem = "versions differ: 0.1.0 on h2, 0.2.0 on h1";
        assert_eq!(report["Problems"][0]["Problem"], problem);
        assert_eq!((code, &report["Leader"]), (1, &"h1".into()));
    }

    #[test]
    fn an_agent_that_does_not_answer_is_an_exit_code_of_its_own() {
        let (code, out, err, _) = COMMANDS.run_with(&["status"], &[(500, "no")]);
        assert_eq!((code, out.as_str()), (3, ""));
        assert!(err.contains("Error asking the agent"), "{err}");
    }
}
