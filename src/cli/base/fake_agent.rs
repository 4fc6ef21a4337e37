//! A fake agent for tests. It sends prepared responses in order, and records the requests.
#![expect(clippy::unwrap_used, reason = "only tests use this")]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::thread::JoinHandle;

use super::commands::{Commands, exit_code};
use super::console::Console;
use super::unknown_command::meant;

/// An agent that answers a fixed number of requests and then stops.
struct FakeAgent {
    /// The address at which it listens.
    address: String,
    requests: JoinHandle<Vec<String>>,
}

impl FakeAgent {
    /// Starts an agent that sends these responses unchanged.
    fn start(responses: Vec<String>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let requests = std::thread::spawn(move || {
            let mut requests = Vec::new();
            for response in responses {
                let (mut stream, _) = listener.accept().unwrap();
                let mut reader = BufReader::new(stream.try_clone().unwrap());
                let mut head = String::new();
                reader.read_line(&mut head).unwrap();
                let mut sent = vec![0; body_length(&mut reader)];
                reader.read_exact(&mut sent).unwrap();
                let line = head.trim().trim_end_matches(" HTTP/1.1");
                requests
                    .push(format!("{line} {}", String::from_utf8_lossy(&sent)).trim().to_owned());
                stream.write_all(response.as_bytes()).unwrap();
            }
            requests
        });
        Self { address, requests }
    }

    /// Waits for the last request. Returns the method, path and body of each.
    fn requests(self) -> Vec<String> {
        self.requests.join().unwrap()
    }
}

/// Reads the headers, and returns the length of the body.
fn body_length(reader: &mut impl std::io::BufRead) -> usize {
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        if line.trim().is_empty() {
            return length;
        }
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
    }
}

/// Formats an HTTP response. `headers` are additional header lines, each with its line end.
pub fn response(status: u16, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status} x\r\n{headers}Connection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    )
}

impl Commands {
    /// Runs a command line without an agent. Returns the exit code, and everything that it printed.
    pub fn run_alone(self, line: &[&str]) -> (u8, String) {
        let words: Vec<_> = line.iter().map(|&word| word.to_owned()).collect();
        let (code, out, err) = self.run_words(&words);
        (code, out + &err)
    }

    fn run_words(self, words: &[String]) -> (u8, String, String) {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut console = Console::new(&mut out, &mut err);
        let code = exit_code(self.run("portolan", &meant(words, self), &mut console), &mut console);
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        (code, text(out), text(err))
    }

    /// Runs a command line against an agent that sends responses with these statuses and bodies, and
    /// with the index 7. Returns the exit code, standard output, standard error, and the requests.
    pub fn run_with(
        self,
        line: &[&str],
        responses: &[(u16, &str)],
    ) -> (u8, String, String, Vec<String>) {
        let indexed =
            |(status, body): &(u16, &str)| response(*status, "X-Consul-Index: 7\r\n", body);
        self.run_with_responses(line, responses.iter().map(indexed).collect())
    }

    /// Does the same as [`Self::run_with`], but sends complete HTTP responses, as [`response`] formats them.
    pub fn run_with_responses(
        self,
        line: &[&str],
        responses: Vec<String>,
    ) -> (u8, String, String, Vec<String>) {
        let agent = FakeAgent::start(responses);
        let mut words: Vec<String> = line.iter().map(|&word| word.to_owned()).collect();
        let first_flag = words.iter().position(|word| word.starts_with('-'));
        let at = first_flag.unwrap_or_else(|| self.command_length(&words));
        words.insert(at, format!("-http-addr={}", agent.address));
        let (code, out, err) = self.run_words(&words);
        (code, out, err, agent.requests())
    }
}
