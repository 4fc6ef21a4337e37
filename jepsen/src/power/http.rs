//! Sends one HTTP request on a new connection. It uses HTTP/1.0, so the response ends when the
//! connection closes.

use std::io::{Error, ErrorKind, Read as _, Result, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Sends a request and returns the response's status and body. Each step times out after `limit`.
pub(super) fn request(
    server: SocketAddr,
    (method, path): (&str, &str),
    body: &str,
    limit: Duration,
) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect_timeout(&server, limit)?;
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(limit))?;
    stream.set_nodelay(true)?;
    let length = body.len();
    let head = format!("{method} {path} HTTP/1.0\r\nHost: {server}\r\nContent-Length: {length}");
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let malformed = || Error::new(ErrorKind::InvalidData, "malformed HTTP response");
    let (head, body) = response.split_once("\r\n\r\n").ok_or_else(malformed)?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    let content_length = head.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse::<usize>().ok())?
    });
    // A truncated response must not be mistaken for a short one.
    if content_length.is_some_and(|content_length| content_length != body.len()) {
        return Err(malformed());
    }
    Ok((status.ok_or_else(malformed)?, body.to_owned()))
}
