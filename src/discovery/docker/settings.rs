//! The settings with which a container says how it wants to be registered: variables and labels
//! that start with `SERVICE_`.
//!
//! `SERVICE_NAME` is for all ports of the container, `SERVICE_80_NAME` only for port 80, and the
//! latter wins. Source: Registrator, "Container overrides".

use std::collections::{BTreeMap, BTreeSet};

/// The settings for one port of a container, by name in lower case without the prefix: `name`,
/// `tags`, `check_http`…
#[derive(Debug, Default)]
pub(super) struct Settings {
    values: BTreeMap<String, String>,
    /// The settings that name this port.
    of_port: BTreeSet<String>,
}

impl Settings {
    /// Selects the settings for `port`. Of two settings with the same name, the later one wins.
    pub(super) fn new(all: &[(String, String)], port: u16) -> Self {
        let mut settings = Self::default();
        for (name, value) in all {
            let Some(name) = name.strip_prefix("SERVICE_").map(str::to_ascii_lowercase) else {
                continue;
            };
            let of_port = name.split_once('_').filter(|(number, _)| number.parse::<i64>().is_ok());
            match of_port {
                Some((number, name)) if number == port.to_string() => {
                    settings.values.insert(name.to_owned(), value.clone());
                    settings.of_port.insert(name.to_owned());
                }
                Some(_) => {}
                None if settings.of_port.contains(&name) => {}
                None => drop(settings.values.insert(name, value.clone())),
            }
        }
        settings
    }

    /// A setting that is not empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Whether the container sets this for exactly this port.
    pub(super) fn is_of_port(&self, name: &str) -> bool {
        self.of_port.contains(name)
    }

    /// All settings, ordered by name.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

/// Splits a list at its commas. `\,` is a comma inside an item.
pub(super) fn split_list(text: &str) -> Vec<String> {
    let mut items = vec![String::new()];
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let item = items.last_mut().expect("there is always an item");
        match character {
            '\\' if characters.peek() == Some(&',') => item.extend(characters.next()),
            ',' => items.push(String::new()),
            other => item.push(other),
        }
    }
    items.retain(|item| !item.is_empty());
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_for_the_port_wins_wherever_it_stands() {
        let all = [
            ("SERVICE_80_NAME", "web"),
            ("SERVICE_NAME", "app"),
            ("SERVICE_443_TAGS", "tls"),
            ("SERVICE_CHECK_HTTP", "/"),
            ("SERVICE_CHECK_HTTP", "/health"),
            ("SERVICE_REGION", ""),
            ("PATH", "/bin"),
        ];
        let all = all.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let (web, tls) = (Settings::new(&all, 80), Settings::new(&all, 443));
        assert_eq!((web.get("name"), web.is_of_port("name")), (Some("web"), true));
        assert_eq!((tls.get("name"), tls.is_of_port("name")), (Some("app"), false));
        assert_eq!((web.get("tags"), tls.get("tags")), (None, Some("tls")));
        assert_eq!((web.get("check_http"), web.get("region")), (Some("/health"), None));
        assert_eq!(web.iter().count(), 3);
    }

    #[test]
    fn lists_are_split_at_commas() {
        for (text, items) in [
            ("", &[][..]),
            ("a", &["a"]),
            ("a,b, c", &["a", "b", " c"]),
            (",a,,b,", &["a", "b"]),
            (r"Host(`a`\,`b`),c\d", &["Host(`a`,`b`)", r"c\d"]),
        ] {
            assert_eq!(split_list(text), items, "{text}");
        }
    }
}
