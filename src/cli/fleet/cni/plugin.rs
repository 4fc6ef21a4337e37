//! Carries out the command of the runtime.

use std::io::Read;
use std::path::Path;

use anyhow::Result;
use cli_base::console::{Console, DONE, FAILED};
use config::CniEnvironment;
use serde_json::{Value, json};

use super::agent::{SOCKET, ask};
use super::answer::{
    Connection, FAILED as AGENT_FAILED, Failure, INCOMPATIBLE_VERSION, INPUT_FAILED,
    INVALID_ENVIRONMENT, TRY_LATER, UNAVAILABLE, UNREADABLE,
};
use super::configuration::Configuration;
use super::version::Version;

/// Maximum length of a configuration. The longest are those with a list of all containers.
const INPUT_BYTES_MAX: u64 = 16 << 20;

/// Does what the runtime asks, and prints the answer. Returns the exit code.
pub fn run(runtime: &CniEnvironment, console: &mut Console<'_>) -> Result<u8> {
    let mut input = Vec::new();
    let read = std::io::stdin().take(INPUT_BYTES_MAX).read_to_end(&mut input);
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (answer, code) = match read {
        Ok(_) => executor.block_on(answer(runtime, &input, Path::new(SOCKET))),
        Err(error) => {
            let failure = Failure::new(INPUT_FAILED, format!("cannot read the input: {error}"));
            (Some(failure.show(Version::NEWEST)), FAILED)
        }
    };
    if let Some(answer) = answer {
        console.print(answer)?;
    }
    Ok(code)
}

/// The answer to a command, with the exit code. Some commands print nothing after success. `socket` is
/// where the agent listens.
async fn answer(runtime: &CniEnvironment, input: &[u8], socket: &Path) -> (Option<Value>, u8) {
    let parsed = serde_json::from_slice::<Value>(input);
    let name = parsed.as_ref().ok().and_then(|input| input["cniVersion"].as_str());
    if runtime.command == "VERSION" {
        let all = Version::ALL.map(Version::name);
        let name = name.unwrap_or(Version::NEWEST.name());
        return (Some(json!({"cniVersion": name, "supportedVersions": all})), DONE);
    }
    let version = Version::parse(name);
    let shown = version.clone().unwrap_or(Version::NEWEST);
    let result = async {
        let first = Version::of_command(&runtime.command).ok_or_else(|| {
            let why = format!("CNI_COMMAND {:?} is unknown", runtime.command);
            Failure::new(INVALID_ENVIRONMENT, why)
        })?;
        let input = parsed.map_err(|error| {
            Failure::new(UNREADABLE, format!("the network configuration is no JSON: {error}"))
        })?;
        let version = version?;
        if version < first {
            let why = format!("{} needs cniVersion {} or later", runtime.command, first.name());
            return Err(Failure::new(INCOMPATIBLE_VERSION, why));
        }
        carry_out(runtime, version, Configuration::parse(input)?, socket).await
    };
    match result.await {
        Ok(answer) => (answer, DONE),
        Err(failure) => (Some(failure.show(shown)), FAILED),
    }
}

async fn carry_out(
    runtime: &CniEnvironment,
    version: Version,
    configuration: Configuration,
    socket: &Path,
) -> Result<Option<Value>, Failure> {
    let connection = |answer: Value| {
        serde_json::from_value::<Connection>(answer).map_err(|error| {
            Failure::new(AGENT_FAILED, format!("the answer of the agent can't be read: {error}"))
        })
    };
    match &*runtime.command {
        "ADD" => {
            let request = configuration.add_request(runtime)?;
            let connection = connection(ask(socket, "Add", &request).await?)?;
            let earlier = configuration.prev_result.unwrap_or_default();
            Ok(Some(connection.show(version, runtime, earlier)))
        }
        "CHECK" => {
            let request = configuration.container_request(runtime)?;
            let Connection { interface, address, mac, .. } =
                connection(ask(socket, "Check", &request).await?)?;
            let is_second = interface != runtime.interface;
            if !(configuration.expects(&address)?
                || is_second && configuration.lists(&interface, &mac))
            {
                let why =
                    format!("the container has the address {address}, and not that of prevResult");
                return Err(Failure::new(AGENT_FAILED, why));
            }
            Ok(None)
        }
        "GC" => {
            ask(socket, "Gc", &configuration.garbage_request()?).await?;
            Ok(None)
        }
        "STATUS" => {
            let asked = ask(socket, "Status", &configuration.request()).await;
            asked.map_err(|failure| Failure { code: UNAVAILABLE, ..failure })?;
            Ok(None)
        }
        _ => {
            let asked = ask(socket, "Del", &configuration.container_request(runtime)?).await;
            // Runtimes keep a container whose network they can't remove. The agent releases the address
            // when it runs again, because the interface ends with the container.
            match asked {
                Err(failure) if failure.code != TRY_LATER => Err(failure),
                _ => Ok(None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answer to a command for which no agent is needed.
    async fn answer_alone(command: &str, input: &str) -> (Value, u8) {
        let runtime = CniEnvironment { command: command.to_owned(), ..CniEnvironment::default() };
        let (answer, code) = answer(&runtime, input.as_bytes(), Path::new("/nowhere")).await;
        (answer.expect("an answer"), code)
    }

    #[tokio::test]
    async fn versions_are_listed() {
        for (input, version) in [(r#"{"cniVersion": "0.4.0"}"#, "0.4.0"), ("", "1.1.0")] {
            let (answer, code) = answer_alone("VERSION", input).await;
            assert_eq!((&answer["cniVersion"], code), (&json!(version), DONE));
            assert_eq!(answer["supportedVersions"].as_array().map(Vec::len), Some(5));
        }
    }

    #[tokio::test]
    async fn errors_have_the_version_of_the_request() {
        for (command, input, version, code) in [
            ("ADD", "{", "1.1.0", UNREADABLE),
            ("ADD", r#"{"name": "shop"}"#, "1.1.0", INCOMPATIBLE_VERSION),
            ("ADD", r#"{"cniVersion": "2.0.0", "name": "shop"}"#, "1.1.0", INCOMPATIBLE_VERSION),
            ("ADD", r#"{"cniVersion": "0.3.1", "name": "shop"}"#, "0.3.1", INVALID_ENVIRONMENT),
            ("CHECK", r#"{"cniVersion": "0.3.1", "name": "shop"}"#, "0.3.1", INCOMPATIBLE_VERSION),
            ("GC", r#"{"cniVersion": "1.0.0", "name": "shop"}"#, "1.0.0", INCOMPATIBLE_VERSION),
            ("add", r#"{"cniVersion": "1.0.0", "name": "shop"}"#, "1.0.0", INVALID_ENVIRONMENT),
        ] {
            let (answer, exit) = answer_alone(command, input).await;
            assert_eq!((&answer["cniVersion"], &answer["code"]), (&json!(version), &json!(code)));
            assert_eq!(exit, FAILED, "{command} {input}");
        }
    }
}
