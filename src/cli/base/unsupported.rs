//! Consul's commands that this program does not support, and the error for each.

/// The unsupported commands, and the feature that each belongs to.
const UNSUPPORTED: &[(&str, &str)] =
    &[("connect", "the service mesh"), ("intention", "the service mesh")];

/// The unsupported subcommands of `acl`, and the feature that each belongs to.
const UNSUPPORTED_ACL: &[(&str, &str)] = &[("translate-rules", "legacy tokens")];

/// Consul's subcommands of `config`. In this program, `config` has different subcommands.
const UNSUPPORTED_CONFIG: &[&str] = &["delete", "list", "read", "write"];

/// Returns the error if the arguments name an unsupported command.
pub(super) fn error(words: &[String]) -> Option<String> {
    let first = words.first()?.as_str();
    if first == "stack" {
        return Some("\"portolan compose -p NAME -f FILE up -d\" deploys a stack; the page \"Compose\" of the manual explains how to migrate from Swarm.".to_owned());
    }
    if first == "acl" {
        let second = words.get(1)?;
        let (name, about) = UNSUPPORTED_ACL.iter().find(|(name, _)| name == second)?;
        return Some(format!("acl {name} is not supported: Portolan does not have {about}."));
    }
    if first == "config" {
        let second = words.get(1)?.as_str();
        return UNSUPPORTED_CONFIG.contains(&second).then(|| {
            format!("config {second} is not supported: Portolan has no configuration entries.")
        });
    }
    let (name, about) = UNSUPPORTED.iter().find(|(name, _)| *name == first)?;
    Some(format!("{name} is not supported: Portolan does not have {about}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_commands_are_reported() {
        for (line, expected) in [
            (&["acl", "translate-rules", "list"][..], "acl translate-rules is not supported: "),
            (&["config", "list", "-kind=x"], "config list is not supported: "),
            (&["stack", "deploy"], "\"portolan compose -p NAME"),
            (&["connect"], "connect is not supported: "),
        ] {
            let words: Vec<String> = line.iter().map(|&word| word.to_owned()).collect();
            assert!(error(&words).is_some_and(|text| text.starts_with(expected)), "{line:?}");
        }
        assert_eq!(error(&["kv".to_owned()]), None);
        assert_eq!(error(&["config".to_owned(), "reference".to_owned()]), None);
    }
}
