//! The provider `exec`: a program of the administrator. The help of `ingress dns add` describes its arguments.

use std::process::Stdio;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

use super::editor::{Data, Record, ZoneError};

/// Maximum length of what is read of each output, in bytes.
const OUTPUT_BYTES_MAX: u64 = 256 * 1024;

pub(super) struct Program<'a> {
    pub path: &'a str,
    pub zone: &'a str,
    pub key: &'a str,
}

impl Program<'_> {
    pub(super) async fn list(&self, name: &str) -> Result<Vec<Record>, ZoneError> {
        let mut records = Vec::new();
        let output = self.run(&["list", name]).await?;
        for line in output.lines().map(str::trim).filter(|line| !line.is_empty()) {
            // A line that is skipped could be somebody else's address.
            let parts = line.split_once(char::is_whitespace).filter(|(kind, _)| is_type(kind));
            let Some((kind, content)) = parts else {
                let why = format!("{} list has printed a line that is not TYPE VALUE", self.path);
                return Err(ZoneError::Failed(why));
            };
            if let Some(data) = Data::parse(kind, content.trim())? {
                records.push(data.into());
            }
        }
        Ok(records)
    }

    pub(super) async fn add(&self, name: &str, data: &Data, ttl: u32) -> Result<(), ZoneError> {
        self.run(&["add", name, data.kind(), &data.to_string(), &ttl.to_string()]).await.map(drop)
    }

    pub(super) async fn remove(&self, name: &str, data: &Data) -> Result<(), ZoneError> {
        self.run(&["remove", name, data.kind(), &data.to_string()]).await.map(drop)
    }

    async fn run(&self, arguments: &[&str]) -> Result<String, ZoneError> {
        let failed = |error: std::io::Error| ZoneError::failed(format!("{}: {error}", self.path));
        let mut command = Command::new(self.path);
        command.args(arguments).env("PORTOLAN_ZONE", self.zone).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(failed)?;

        let input = child.stdin.take();
        let send_key = async {
            if let Some(mut input) = input {
                // A program that has its own key doesn't read this.
                drop(input.write_all(format!("{}\n", self.key).as_bytes()).await);
            }
        };
        let ((), output, errors) =
            tokio::join!(send_key, read(child.stdout.take()), read(child.stderr.take()));

        let status = child.wait().await.map_err(failed)?;
        if !status.success() {
            let last = errors.lines().last().unwrap_or_default();
            let verb = arguments.first().unwrap_or(&"");
            return Err(ZoneError::failed(format!(
                "{} {verb} has failed with {status}: {last}",
                self.path
            )));
        }
        if output.len() as u64 >= OUTPUT_BYTES_MAX {
            return Err(ZoneError::failed(format!("{} prints too much", self.path)));
        }
        Ok(output)
    }
}

fn is_type(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_alphabetic())
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> String {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        drop(pipe.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
