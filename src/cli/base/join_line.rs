//! The join line, which a host needs to join a cluster: an address, the datacenter, the gossip key and,
//! in a secure cluster, the fingerprint of the authority with the join secret.

use std::fmt;
use std::io::{self, BufRead, IsTerminal as _, Read as _, Write as _};
use std::net::IpAddr;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::str::FromStr;

use access::SECRET_CHARS_MIN;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use client::Secret;
use config::SecureOptions;

/// Maximum number of bytes that are read in search of a token.
const INPUT_BYTES_MAX: u64 = 4096;
/// The end of the line of a cluster that encrypts its traffic.
const WIREGUARD: &str = ",wireguard";

/// What comes before the further addresses of the member, which have a `+` between them.
const ALSO: &str = ",also=";

/// What comes before a join line wherever one is printed.
pub const INTRODUCTION: &str =
    "Run this on each other host. Keep it secret, because it lets any host join:";

/// Why a text is not a join line. No error quotes the line, because it is secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinLineError {
    #[error("standard input has no join line")]
    Absent,
    #[error("the addresses at the end of the join line are not complete; copy all of it")]
    CutAddresses,
    #[error("the join line has three parts or four, with commas between them; copy all of it")]
    TooFewParts,
    #[error("the join line does not begin with an IP address")]
    NoAddress,
    #[error("the second part of the join line is not the name of a datacenter")]
    NoDatacenter,
    #[error("the key in the join line is not complete; copy all of it")]
    CutKey,
    #[error("the join line has more than four parts; copy only one line")]
    TooManyParts,
    #[error("the last part of the join line is not complete; copy all of it")]
    CutInvitation,
}

/// What a host must know to join a cluster. As text: `ADDRESS,DATACENTER,KEY[,AUTHORITY.SECRET][,also=ADDRESSES][,wireguard]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterToken {
    /// The address of a member.
    pub address: IpAddr,
    /// Its IPv6 address and its private one, for hosts that can't use the first.
    pub other_addresses: Vec<IpAddr>,
    pub datacenter: String,
    /// The gossip key in base64.
    pub key: String,
    pub invitation: Option<Invitation>,
    /// Whether the cluster encrypts the traffic of its containers.
    pub needs_wireguard: bool,
}

/// What lets a host into a secure cluster without approval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// The fingerprint of the authority.
    pub authority: String,
    pub secret: Secret,
}

/// Starts the program anew with the token on standard input if it is among the `words` of `cluster join`,
/// because every user can read the arguments of a process. Otherwise, and after a failure, this returns.
pub fn hide_token(words: &[String]) {
    let is_token = |word: &String| !word.starts_with('-') && word.parse::<ClusterToken>().is_ok();
    let is_join = words.iter().take(2).eq(["cluster", "join"]);
    let Some(token) = words.iter().find(|word| is_join && is_token(word)) else { return };
    let start_anew = || -> io::Result<()> {
        let (input, mut output) = io::pipe()?;
        output.write_all(token.as_bytes())?;
        drop(output);
        let words = words.iter().map(|word| if word == token { "-" } else { word });
        let name = std::env::args_os().next().unwrap_or_default();
        Err(Command::new(std::env::current_exe()?).arg0(name).args(words).stdin(input).exec())
    };
    if token.len() as u64 <= INPUT_BYTES_MAX {
        drop(start_anew());
    }
}

impl ClusterToken {
    /// All addresses of the member, the best first.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        [self.address].into_iter().chain(self.other_addresses.iter().copied())
    }

    /// Finds the join line in the output of another host, whatever its version says around it and adds to its end.
    pub fn word_in(text: &str) -> Option<&str> {
        let mut words =
            text.split(|sign: char| sign.is_whitespace() || sign == '"' || sign == '\'');
        words.find(|word| {
            let oldest_parts: Vec<_> = word.split(',').take(3).collect();
            oldest_parts.join(",").parse::<Self>().is_ok()
        })
    }

    /// Reads the token from standard input. At a terminal, the input ends with its first line.
    pub fn from_input() -> io::Result<Result<Self, JoinLineError>> {
        let input = io::stdin().lock();
        let lines = if input.is_terminal() { 1 } else { usize::MAX };
        Self::find(input.take(INPUT_BYTES_MAX), lines)
    }

    /// Finds a token at the end of one of the first `lines`. So the input may be the token, the
    /// command with the token, or all that `cluster token` prints.
    fn find(input: impl BufRead, lines: usize) -> io::Result<Result<Self, JoinLineError>> {
        let mut found = Err(JoinLineError::Absent);
        for line in input.lines().take(lines) {
            found = line?.split_whitespace().last().map_or(found, str::parse);
            if found.is_ok() {
                break;
            }
        }
        Ok(found)
    }
}

impl fmt::Display for ClusterToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{}", self.address, self.datacenter, self.key)?;
        self.invitation.iter().try_for_each(|it| write!(f, ",{}.{}", it.authority, it.secret.0))?;
        for (index, address) in self.other_addresses.iter().enumerate() {
            write!(f, "{}{address}", if index == 0 { ALSO } else { "+" })?;
        }
        f.write_str(if self.needs_wireguard { WIREGUARD } else { "" })
    }
}

impl FromStr for ClusterToken {
    type Err = JoinLineError;

    fn from_str(text: &str) -> Result<Self, JoinLineError> {
        let text = text.trim();
        let line = text.strip_suffix(WIREGUARD).unwrap_or(text);
        let (line, others) = line.split_once(ALSO).unwrap_or((line, ""));
        let Ok(other_addresses) = others.split_terminator('+').map(str::parse).collect() else {
            return Err(JoinLineError::CutAddresses);
        };
        let parts: Vec<_> = line.split(',').collect();
        let [address, datacenter, key, rest @ ..] = parts.as_slice() else {
            return Err(JoinLineError::TooFewParts);
        };
        let Ok(address) = address.parse() else {
            return Err(JoinLineError::NoAddress);
        };
        let allowed = |sign: char| sign.is_ascii_alphanumeric() || matches!(sign, '-' | '_');
        if datacenter.is_empty() || !datacenter.chars().all(allowed) {
            return Err(JoinLineError::NoDatacenter);
        }
        let bytes = BASE64_STANDARD.decode(key).unwrap_or_default();
        if !matches!(bytes.len(), 16 | 24 | 32) {
            return Err(JoinLineError::CutKey);
        }
        let invitation = match rest {
            [] => None,
            [last] => Some(last.parse()?),
            _ => return Err(JoinLineError::TooManyParts),
        };
        Ok(Self {
            address,
            other_addresses,
            datacenter: (*datacenter).to_owned(),
            key: (*key).to_owned(),
            invitation,
            needs_wireguard: text.ends_with(WIREGUARD),
        })
    }
}

impl FromStr for Invitation {
    type Err = JoinLineError;

    fn from_str(text: &str) -> Result<Self, JoinLineError> {
        let is_secret =
            |it: &str| it.len() >= SECRET_CHARS_MIN && it.bytes().all(|it| it.is_ascii_graphic());
        match text.split_once('.') {
            Some((authority, secret))
                if SecureOptions::is_fingerprint(authority) && is_secret(secret) =>
            {
                Ok(Self { authority: authority.to_owned(), secret: Secret(secret.to_owned()) })
            }
            _ => Err(JoinLineError::CutInvitation),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "WbL6oaTPom+7RG7Q/INbJWKy09OLar/Hf2SuOAdoQE4=";

    #[test]
    fn a_token_is_read_as_it_was_printed() {
        for (address, last) in
            [("10.0.0.1", ""), ("2001:db8::1", &*format!(",{}.{KEY}", "a".repeat(24)))]
        {
            let text = format!("{address},dc1,{KEY}{last}");
            let token: ClusterToken = format!(" {text}\n").parse().unwrap();
            assert_eq!((token.datacenter.as_str(), token.key.as_str()), ("dc1", KEY));
            assert_eq!(token.to_string(), text);
        }
    }

    #[test]
    fn a_token_is_found_in_the_input() {
        let token = format!("10.0.0.1,dc1,{KEY}");
        let find = |text: &str| ClusterToken::find(text.as_bytes(), usize::MAX).unwrap();
        for text in
            [token.clone(), format!("Keep it, then:\n\n  portolan cluster join {token}\r\n\n")]
        {
            assert_eq!(find(&text).unwrap().to_string(), token);
        }
        assert_eq!(find("\n"), Err(JoinLineError::Absent));
        assert!(find("10.0.0.1,dc1,WbL6\n\n").unwrap_err().to_string().contains("not complete"));
    }

    #[test]
    fn a_line_is_known_by_its_form() {
        let line = format!("10.0.0.1,dc1,{KEY},a-later-part,and-another");
        assert_eq!(
            ClusterToken::word_in(&format!("Use \"sudo join {line}\" there.")),
            Some(&*line)
        );
        assert_eq!(ClusterToken::word_in("portolan cluster join LINE, or 10.0.0.1,dc1,x"), None);
    }

    #[test]
    fn an_incomplete_token_is_refused() {
        for (text, why) in [
            ("", "three parts"),
            ("10.0.0.1,dc1", "three parts"),
            ("h1,dc1,x", "IP address"),
            ("10.0.0.1,a\"b,x", "datacenter"),
            ("10.0.0.1,dc1,WbL6oaTPom+7RG7Q", "not complete"),
            (&format!("10.0.0.1,dc1,{KEY},"), "last part"),
            (&format!("10.0.0.1,dc1,{KEY},{}.WbL6", "a".repeat(24)), "last part"),
            (&format!("10.0.0.1,dc1,{KEY},a,b"), "more than four"),
        ] {
            let error = text.parse::<ClusterToken>().unwrap_err().to_string();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
