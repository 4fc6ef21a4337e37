//! Generates the part of `docs/http-api.md` that lists the requests and the unsupported endpoints.

use std::fmt::Write as _;

use super::requests::{Completion, REQUESTS, Request, SHARED};
use super::table::{SECTIONS, State};

/// Where the examples send their requests.
const ADDRESS: &str = "http://127.0.0.1:8500";

/// The requests by section, then Consul's endpoints that are not supported.
pub(crate) fn endpoints() -> String {
    let mut page = String::new();
    for (title, requests) in REQUESTS {
        write!(page, "\n## {title}\n").expect("writing to a String never fails");
        for request in *requests {
            page.push_str(&entry(request));
        }
    }
    page.push_str("\n## Not supported\n\nSupport for these Consul endpoints is not planned.\n");
    page.push_str("\n| subject | endpoint | reason |\n|---|---|---|\n");
    let all =
        SECTIONS.iter().flat_map(|section| section.rows.iter().map(|row| (section.title, row)));
    for (title, row) in all {
        let State::No(why) = row.state else { continue };
        let line = format!("| {title} | {} `{}` | {why} |\n", row.methods, row.path);
        page.push_str(&line);
    }
    page
}

fn entry(request: &Request) -> String {
    let mut text =
        format!("\n### {} `{}`\n\n{}", request.method, request.path, request.description);
    if request.reads {
        text.push_str(" Supports [blocking queries](#reads).");
    }
    let (shared, specific): (Vec<_>, Vec<_>) =
        request.parameters.iter().copied().partition(|(_, meaning)| *meaning == SHARED);
    if !shared.is_empty() {
        let names: Vec<_> = shared.iter().map(|(name, _)| format!("`{name}`")).collect();
        text.extend([" [Filters](#filters): ", &names.join(", "), "."]);
    }
    text.push_str("\n\n");
    for (name, meaning) in &specific {
        let line = format!("- `{name}`: {meaning}\n");
        text.push_str(&line);
    }
    if !specific.is_empty() {
        text.push('\n');
    }
    text + "```sh\n" + &command(request) + "\n```\n"
}

/// The example as a command for a shell.
fn command(request: &Request) -> String {
    let mut command = String::from("curl");
    if request.completion == Completion::Streams {
        command.push_str(" -N");
    }
    if request.path == "/v1/snapshot" && request.method == "GET" {
        command.push_str(" -o backup.snap");
    }
    if request.is_about_tokens() && request.path != "/v1/acl/bootstrap" {
        command.push_str(r#" -H "X-Consul-Token: $TOKEN""#);
    }
    if request.method != "GET" {
        command.push_str(" -X ");
        command.push_str(request.method);
    }
    if request.body.starts_with('@') {
        command.push_str(" --data-binary ");
        command.push_str(request.body);
    } else if !request.body.is_empty() {
        command.push_str(" -d '");
        command.push_str(request.body);
        command.push('\'');
    }
    let url = format!("{ADDRESS}{}", request.example);
    let quoted = if url.contains(['?', '&']) { format!("'{url}'") } else { url };
    command + " " + &quoted
}
