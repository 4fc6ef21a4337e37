//! The names of images, such as `nginx` or `registry.example:5000/shop/web:1@sha256:…`.

/// The registry of names that have none.
pub const DOCKER_HUB: &str = "docker.io";
const NAME_BYTES_MAX: usize = 255;
const TAG_BYTES_MAX: usize = 128;

/// A name with Docker's defaults filled in. Two spellings of one name are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// The registry's host, with its port.
    pub registry: String,
    path: String,
    /// It is `latest` if the name has neither a tag nor a digest.
    pub tag: Option<String>,
    /// The part behind `@`.
    pub digest: Option<String>,
}

/// A text that is no name of an image.
#[derive(Debug, thiserror::Error)]
#[error("{name:?} is no valid name of an image: {reason}")]
pub struct BadName {
    /// The text.
    pub name: String,
    /// The rule that it breaks.
    pub reason: &'static str,
}

/// Whether a text is the name of an image.
pub fn is_name(text: &str) -> bool {
    Reference::parse(text).is_ok()
}

impl Reference {
    /// Splits a name as Docker does.
    ///
    /// # Errors
    ///
    /// If the name breaks one of Docker's rules.
    pub fn parse(name: &str) -> Result<Self, BadName> {
        let bad = |reason| BadName { name: name.to_owned(), reason };
        let (rest, digest) = name.split_once('@').map_or((name, None), |(a, b)| (a, Some(b)));
        let (repository, tag) = match rest.rsplit_once(':') {
            Some((repository, tag)) if !tag.contains('/') => (repository, Some(tag)),
            _ => (rest, None),
        };
        let (registry, path) = match repository.split_once('/') {
            Some(("index.docker.io", path)) => (DOCKER_HUB, path),
            Some((first, path)) if names_registry(first) => (first, path),
            _ => (DOCKER_HUB, repository),
        };
        if !digest.is_none_or(is_digest) {
            return Err(bad("a digest is `sha256:` and 64 hexadecimal digits"));
        }
        if !tag.is_none_or(is_tag) {
            return Err(bad("a tag has 1 to 128 letters, digits, `_`, `.` and `-`"));
        }
        if !is_registry(registry) {
            return Err(bad("a registry is a host with an optional port, without `https://`"));
        }
        if !path.split('/').all(is_component) || repository.len() > NAME_BYTES_MAX {
            return Err(bad(
                "a repository has up to 255 small letters and digits, with `/`, `.`, `_` or `-` \
                 between them",
            ));
        }
        let is_official = registry == DOCKER_HUB && !path.contains('/');
        Ok(Self {
            registry: registry.to_owned(),
            path: if is_official { format!("library/{path}") } else { path.to_owned() },
            tag: tag.or(digest.is_none().then_some("latest")).map(str::to_owned),
            digest: digest.map(str::to_owned),
        })
    }

    /// The name without tag and digest, in the short spelling that Engines print.
    pub fn repository(&self) -> String {
        if self.registry != DOCKER_HUB || self.path.split('/').next().is_some_and(names_registry) {
            return format!("{}/{}", self.registry, self.path);
        }
        let official = self.path.strip_prefix("library/").filter(|rest| !rest.contains('/'));
        official.unwrap_or(&self.path).to_owned()
    }

    /// Whether the name is an image's id, which no registry knows and no tag can have.
    pub fn is_id(&self) -> bool {
        let repository = self.repository();
        repository == "sha256" || (repository.len() == 64 && is_hex(&repository))
    }

    /// The command that stores credentials for the registry.
    pub fn login_command(&self) -> String {
        match self.registry.as_str() {
            DOCKER_HUB => "docker login".to_owned(),
            registry => format!("docker login {registry}"),
        }
    }
}

fn names_registry(first: &str) -> bool {
    first == "localhost" || first.contains(['.', ':']) || first.contains(char::is_uppercase)
}

fn is_registry(text: &str) -> bool {
    let host = match text.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => text,
    };
    if let Some(address) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return address.parse::<std::net::Ipv6Addr>().is_ok();
    }
    host.split('.').all(|label| {
        let is_plain = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        is_plain && !label.is_empty() && !label.starts_with('-') && !label.ends_with('-')
    })
}

fn is_component(text: &str) -> bool {
    let is_plain = |sign: char| sign.is_ascii_lowercase() || sign.is_ascii_digit();
    let is_separator = |s: &str| matches!(s, "." | "_" | "__") || s.bytes().all(|b| b == b'-');
    text.starts_with(is_plain) && text.ends_with(is_plain) && text.split(is_plain).all(is_separator)
}

fn is_tag(text: &str) -> bool {
    (1..=TAG_BYTES_MAX).contains(&text.len())
        && !text.starts_with(['.', '-'])
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Whether the text is a digest, as the id of an image also is.
pub fn is_digest(text: &str) -> bool {
    text.split_once(':').is_some_and(|(algorithm, hex)| {
        matches!((algorithm, hex.len()), ("sha256", 64) | ("sha384", 96) | ("sha512", 128))
            && is_hex(hex)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_split_as_docker_splits_them() {
        let pinned = format!("redis@sha256:{}", "a".repeat(64));
        for (name, registry, repository, tag) in [
            ("nginx", "docker.io", "nginx", Some("latest")),
            ("docker.io/library/nginx:1.22", "docker.io", "nginx", Some("1.22")),
            ("index.docker.io/grafana/loki", "docker.io", "grafana/loki", Some("latest")),
            ("library/a/b", "docker.io", "library/a/b", Some("latest")),
            ("docker.io/a.b/c", "docker.io", "docker.io/a.b/c", Some("latest")),
            ("localhost:5000", "docker.io", "localhost", Some("5000")),
            ("localhost/a", "localhost", "localhost/a", Some("latest")),
            ("Host/a", "Host", "Host/a", Some("latest")),
            (
                "r.example:5000/a__b/c--d:V_1",
                "r.example:5000",
                "r.example:5000/a__b/c--d",
                Some("V_1"),
            ),
            ("[fd00::1]:5000/a", "[fd00::1]:5000", "[fd00::1]:5000/a", Some("latest")),
            (&pinned, "docker.io", "redis", None),
        ] {
            let parsed = Reference::parse(name).unwrap();
            let parts = (parsed.registry.as_str(), parsed.repository(), parsed.tag.as_deref());
            assert_eq!(parts, (registry, repository.to_owned(), tag), "{name}");
        }
    }

    #[test]
    fn malformed_names_are_refused() {
        let long = "a".repeat(256);
        for name in [
            "",
            "Nginx",
            "nginx:",
            ":1",
            "a//b",
            "a/../b",
            "../a",
            "a b",
            "a?b",
            "a:-1",
            "a___b",
            "a-",
            "-a",
            "a@sha256:12",
            "https://r.example/a",
            "r.example:x/a",
            &long,
        ] {
            assert!(Reference::parse(name).is_err(), "{name}");
        }
    }
}
