//! The tree of keys, and one key as text, JSON or bytes.

use std::fmt::Write as _;

use base64::Engine as _;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::table::Made;
use crate::api::{ApiError, Visit};
use crate::text::{Text, bytes, named, url};
use crate::view::{Body, Cell, Link, Notice, Page, Table, Tone};

/// How much of a value is shown: bytes of HTML for a text, and bytes in hexadecimal.
const TEXT_BYTES_MAX: usize = 64_000;
const BYTES_MAX: usize = 4096;
/// Maximum number of folders in the way to a page.
const CRUMBS_MAX: usize = 12;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Entry {
    value: Option<String>,
    pub(super) flags: u64,
    pub(super) modify_index: u64,
    session: String,
}

impl Entry {
    /// `None` if there is no such key.
    pub(super) async fn read(visit: &Visit<'_>, name: &str) -> Result<Option<Self>, ApiError> {
        match visit.get::<Vec<Self>>("kv/", name, &[]).await {
            Err(error) if error.status == 404 => Ok(None),
            read => Ok(read?.pop()),
        }
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        let decode = |text| base64::engine::general_purpose::STANDARD.decode(text).ok();
        self.value.as_ref().and_then(decode).unwrap_or_default()
    }
}

pub(super) fn missing(name: &str) -> ApiError {
    ApiError::missing(format!("There is no key {name}."))
}

/// The folder of a key or of a folder, with its slash.
pub(super) fn folder_of(name: &str) -> &str {
    let inner = name.strip_suffix('/').unwrap_or(name);
    inner.rfind('/').and_then(|at| name.get(..=at)).unwrap_or_default()
}

/// A page with the folders above `name` as its way.
pub(super) fn page_for(name: &str, title: &str) -> Page {
    let (mut page, mut folder) = (Page::below("Keys", title), folder_of(name));
    while !folder.is_empty() && page.crumbs.len() <= CRUMBS_MAX {
        let own = last_part(folder).trim_end_matches('/');
        page.crumbs.insert(
            1,
            Link::new(
                if own.is_empty() { "(no name)" } else { own },
                url("keys", &[("prefix", folder)]),
            ),
        );
        folder = folder_of(folder);
    }
    page
}

fn last_part(name: &str) -> &str {
    name.strip_prefix(folder_of(name)).unwrap_or(name)
}

pub(super) async fn list(visit: &Visit<'_>) -> Made {
    let (prefix, searches) = (visit.param("prefix"), !visit.param("q").is_empty());
    let query = [("keys", ""), ("separator", if searches { "" } else { "/" })];
    let all = match visit.get::<Vec<String>>("kv/", prefix, &query).await {
        Err(error) if error.status == 404 => Vec::new(),
        read => read?,
    };
    let is_folder = |name: &str| !searches && name.ends_with('/') && name != prefix;
    let mut found: Vec<_> =
        all.iter().map(String::as_str).filter(|name| visit.finds([*name])).collect();
    found.sort_by_key(|name| !is_folder(name));
    let row = |name: &str| {
        let own = name.strip_prefix(prefix).filter(|rest| !rest.is_empty()).unwrap_or(name);
        let (to, kind) = if is_folder(name) {
            (url("keys", &[("prefix", name)]), "folder")
        } else {
            (named("key", name), "key")
        };
        vec![Cell::link(own, to), Cell::default().note(kind)]
    };
    let mut page =
        if prefix.is_empty() { Page::section("Keys") } else { page_for(prefix, last_part(prefix)) };
    page.actions.push(Link::new("New key", url("edit", &[("prefix", prefix)])));
    let how = "Choose \"New key\", or use the command line. With access control, a token decides which keys you see.";
    let none = Body::Empty("There is no key here", how.into(), "portolan kv put config/color blue");
    page.list(
        visit,
        "Part of a name, also in subfolders",
        Table::paged(visit, &["Name", "Kind"], found, row),
        none,
    );
    Ok(page)
}

pub(super) async fn show(visit: &Visit<'_>) -> Made {
    let name = visit.param("name");
    let entry = Entry::read(visit, name).await?.ok_or_else(|| missing(name))?;
    let value = entry.bytes();
    let text = str::from_utf8(&value).ok();
    let view = match visit.param("view") {
        view @ ("text" | "json" | "bytes") => view,
        _ if text.is_none_or(|text| text.contains('\0')) => "bytes",
        _ => "text",
    };
    let mut page = page_for(name, last_part(name));
    page.actions =
        vec![Link::new("Edit", named("edit", name)), Link::new("Delete", named("delete", name))];
    let tab = |(text, own)| Link::new(text, visit.link_with("view", own)).current_if(own == view);
    page.tabs = [("Text", "text"), ("JSON", "json"), ("Bytes", "bytes")].map(tab).into();
    let shown = match view {
        "bytes" => Ok(hex(&value)),
        "json" => {
            serde_json::from_slice::<IgnoredAny>(&value).map(|_| indented(text.unwrap_or_default()))
        }
        _ => Ok(String::from_utf8_lossy(&value).into_owned()),
    };
    match shown {
        Err(why) => page.add(
            "",
            Body::Notices(vec![Notice::new(Tone::Off, &format!("This value is not JSON: {why}"))]),
        ),
        Ok(_) if value.is_empty() => page.add(
            "",
            Body::Empty("The value is empty", "Choose \"Edit\" to give it one.".into(), ""),
        ),
        Ok(shown) if view == "bytes" => page.add("", Body::Pre(Text::lines(&shown, usize::MAX))),
        Ok(shown) => page.add("", Body::Pre(Text::lines(&shown, TEXT_BYTES_MAX))),
    };
    let may_be_cut = value.len() > BYTES_MAX;
    let size = Cell::new(bytes(value.len() as u64)).note(if may_be_cut {
        "\"portolan kv get\" prints all of it."
    } else {
        ""
    });
    let facts = vec![
        ("Key", Cell::code(name)),
        ("Size", size),
        ("Index of the last change", Cell::new(entry.modify_index.to_string())),
        ("Flags", Cell::new(entry.flags.to_string())),
        ("Locked by the session", Cell::code(&entry.session)),
    ];
    page.add("", Body::Facts(facts));
    Ok(page)
}

/// Valid JSON with other blanks, and nothing else changed. It ends where the page would cut it.
fn indented(json: &str) -> String {
    let (mut text, mut depth) = (String::new(), 0_usize);
    let (mut is_quoted, mut is_escaped) = (false, false);
    let line = |depth| format!("\n{}", "  ".repeat(depth));
    for it in json.chars() {
        match it {
            _ if text.len() > TEXT_BYTES_MAX => break,
            _ if is_quoted => {
                (is_quoted, is_escaped) = (is_escaped || it != '"', !is_escaped && it == '\\');
                text.push(it);
            }
            '{' | '[' | ',' => {
                depth += usize::from(it != ',');
                text.push(it);
                text.push_str(&line(depth));
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                text.truncate(text.trim_end().len());
                text.extend((!text.ends_with(['{', '['])).then(|| line(depth)));
                text.push(it);
            }
            ':' => text.push_str(": "),
            _ if it.is_whitespace() => {}
            _ => {
                is_quoted = it == '"';
                text.push(it);
            }
        }
    }
    text
}

fn hex(value: &[u8]) -> String {
    let mut text = String::new();
    for (row, bytes) in value[..value.len().min(BYTES_MAX)].chunks(16).enumerate() {
        let digits: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let shown = |byte: &u8| {
            if byte.is_ascii_graphic() || *byte == b' ' { char::from(*byte) } else { '.' }
        };
        let letters: String = bytes.iter().map(shown).collect();
        writeln!(text, "{:04x}  {:47}  {letters}", row * 16, digits.join(" "))
            .expect("a String takes all");
    }
    text.extend((value.len() > BYTES_MAX).then_some('…'));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_its_numbers_and_texts_and_stays_short() {
        let shown = indented(r#"{"a":[ ],"a":"\"{, \\","n":123456789012345678901234567890}"#);
        let want = "{\n  \"a\": [],\n  \"a\": \"\\\"{, \\\\\",\n  \"n\": 123456789012345678901234567890\n}";
        assert_eq!(shown, want);
        assert!(indented(&("[".repeat(127) + &"1,".repeat(200_000))).len() < 2 * TEXT_BYTES_MAX);
    }
}
