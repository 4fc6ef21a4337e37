//! The token that a host needs to join a cluster: an address, the datacenter and the gossip key.

use std::fmt;
use std::io::{self, BufRead, IsTerminal as _, Read as _};
use std::net::IpAddr;
use std::str::FromStr;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

/// Maximum number of bytes that are read in search of a token.
const INPUT_BYTES_MAX: u64 = 4096;

/// What a host must know to join a cluster. As text: `ADDRESS,DATACENTER,KEY`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClusterToken {
    /// The address of a member.
    pub(super) address: IpAddr,
    pub(super) datacenter: String,
    /// The gossip key in base64.
    pub(super) key: String,
}

impl ClusterToken {
    /// Reads the token from standard input. At a terminal, the input ends with its first line.
    pub(super) fn from_input() -> io::Result<Result<Self, &'static str>> {
        let input = io::stdin().lock();
        let lines = if input.is_terminal() { 1 } else { usize::MAX };
        Self::find(input.take(INPUT_BYTES_MAX), lines)
    }

    /// Finds a token at the end of one of the first `lines`. So the input may be the token, the
    /// command with the token, or all that `cluster token` prints.
    fn find(input: impl BufRead, lines: usize) -> io::Result<Result<Self, &'static str>> {
        let mut found = Err("standard input has no token");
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
        write!(f, "{},{},{}", self.address, self.datacenter, self.key)
    }
}

impl FromStr for ClusterToken {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let text = text.trim();
        let parts: Vec<_> = text.split(',').collect();
        let [address, datacenter, key] = parts.as_slice() else {
            return Err("the token has three parts with commas between them; copy the whole line");
        };
        let Ok(address) = address.parse() else {
            return Err("the token does not begin with an IP address");
        };
        let allowed = |sign: char| sign.is_ascii_alphanumeric() || matches!(sign, '-' | '_');
        if datacenter.is_empty() || !datacenter.chars().all(allowed) {
            return Err("the second part of the token is not the name of a datacenter");
        }
        let bytes = BASE64_STANDARD.decode(key).unwrap_or_default();
        if !matches!(bytes.len(), 16 | 24 | 32) {
            return Err("the key at the end of the token is not complete; copy the whole line");
        }
        Ok(Self { address, datacenter: (*datacenter).to_owned(), key: (*key).to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "WbL6oaTPom+7RG7Q/INbJWKy09OLar/Hf2SuOAdoQE4=";

    #[test]
    fn a_token_is_read_as_it_was_printed() {
        for address in ["10.0.0.1", "2001:db8::1"] {
            let text = format!("{address},dc1,{KEY}");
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
        assert_eq!(find("\n"), Err("standard input has no token"));
        assert!(find("10.0.0.1,dc1,WbL6\n\n").unwrap_err().contains("not complete"));
    }

    #[test]
    fn an_incomplete_token_is_refused() {
        for (text, why) in [
            ("", "three parts"),
            ("10.0.0.1,dc1", "three parts"),
            ("h1,dc1,x", "IP address"),
            ("10.0.0.1,a\"b,x", "datacenter"),
            ("10.0.0.1,dc1,WbL6oaTPom+7RG7Q", "not complete"),
        ] {
            let error = text.parse::<ClusterToken>().unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
