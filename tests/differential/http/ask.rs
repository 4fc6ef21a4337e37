//! A row of a table: one request for both programs, and the allowed differences of their responses.

use super::intended::KnownDifference;

/// The body of a request.
#[derive(Clone, Copy)]
pub(crate) enum Payload {
    /// This text. An empty text means no body.
    Text(&'static str),
    /// This many bytes `x`, with `Content-Length`.
    Fill(usize),
    /// This many bytes `x`, with chunked encoding.
    Chunked(usize),
}

/// A request for both programs. `{name}` is replaced by a value that an earlier row saved, and
/// `{ip}` by the address of the program that receives the request.
#[derive(Clone, Copy)]
pub(crate) struct Request {
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) body: Payload,
    pub(super) sent: &'static [(&'static str, &'static str)],
    pub(super) save: Option<(&'static str, SaveFrom)>,
    pub(super) eventually: bool,
    pub(super) unordered: bool,
    pub(super) masked_fields: &'static [&'static str],
    pub(super) differs: &'static [&'static KnownDifference],
}

/// The part of a response from which a value is saved.
#[derive(Clone, Copy)]
pub(super) enum SaveFrom {
    /// At this JSON pointer of the body.
    At(&'static str),
    /// In this header.
    Header(&'static str),
}

const fn request(method: &'static str, path: &'static str, body: Payload) -> Request {
    Request {
        method,
        path,
        body,
        sent: &[],
        save: None,
        eventually: false,
        unordered: false,
        masked_fields: &[],
        differs: &[],
    }
}

/// A GET request.
pub(crate) const fn get(path: &'static str) -> Request {
    request("GET", path, Payload::Text(""))
}

/// A PUT request with a body.
pub(crate) const fn put(path: &'static str, body: &'static str) -> Request {
    request("PUT", path, Payload::Text(body))
}

/// A POST request with a body.
pub(crate) const fn post(path: &'static str, body: &'static str) -> Request {
    request("POST", path, Payload::Text(body))
}

/// A DELETE request.
pub(crate) const fn delete(path: &'static str) -> Request {
    request("DELETE", path, Payload::Text(""))
}

/// A DNS question, such as `SRV web.service.consul`. The body of its response is `{Code, Answers, Additional, Authority}`.
pub(crate) const fn dns(question: &'static str) -> Request {
    request("DNS", question, Payload::Text(""))
}

/// A command of each program's own command line. Its exit code is the status, and its lines are the body.
pub(crate) const fn run(line: &'static str) -> Request {
    request("RUN", line, Payload::Text(""))
}

/// A request with any method and body.
pub(crate) const fn other(method: &'static str, path: &'static str, body: Payload) -> Request {
    request(method, path, body)
}

impl Request {
    /// Sets the request headers.
    pub(crate) const fn with_headers(self, sent: &'static [(&'static str, &'static str)]) -> Self {
        Self { sent, ..self }
    }

    /// Saves a value of the JSON response for later rows. The comparison masks it as `{name}`
    /// wherever it appears again.
    pub(crate) const fn saves(self, name: &'static str, pointer: &'static str) -> Self {
        Self { save: Some((name, SaveFrom::At(pointer))), ..self }
    }

    /// Saves the index of the response.
    pub(crate) const fn saves_index(self, name: &'static str) -> Self {
        Self { save: Some((name, SaveFrom::Header("x-consul-index"))), ..self }
    }

    /// Saves the value of a header.
    pub(crate) const fn saves_header(self, name: &'static str, header: &'static str) -> Self {
        Self { save: Some((name, SaveFrom::Header(header))), ..self }
    }

    /// Retries for a while until both responses match, because local registrations reach the
    /// catalog asynchronously.
    pub(crate) const fn eventually(self) -> Self {
        Self { eventually: true, ..self }
    }

    /// Ignores the order of lists.
    pub(crate) const fn unordered(self) -> Self {
        Self { unordered: true, ..self }
    }

    /// Compares only the types of these fields, not their values.
    pub(crate) const fn masking(self, masked_fields: &'static [&'static str]) -> Self {
        Self { masked_fields, ..self }
    }

    /// Declares intended differences. Each of them must appear, and no other may.
    pub(crate) const fn differs(self, differs: &'static [&'static KnownDifference]) -> Self {
        Self { differs, ..self }
    }
}
