//! Swarm's placeholders, such as `{{.Node.ID}}`, which a host fills in for each copy.

/// The values for one container.
#[derive(Clone, Copy, Debug, Default)]
pub struct Placeholders<'a> {
    /// `.Node.ID`.
    pub node_id: &'a str,
    /// `.Node.Hostname`.
    pub node_name: &'a str,
    /// `.Node.Platform.Architecture`.
    pub architecture: &'a str,
    /// The first part of `.Service.Name`.
    pub project: &'a str,
    /// The second part of `.Service.Name`.
    pub service: &'a str,
    /// `.Task.Name`.
    pub instance: &'a str,
    /// `.Task.ID`.
    pub incarnation: &'a str,
    /// `.Task.Slot`.
    pub number: u32,
}

impl Placeholders<'_> {
    /// Whether `text` has a placeholder that a host fills in.
    pub fn are_in(text: &str) -> bool {
        Self::default().fill(text) != text
    }

    /// Fills in the known placeholders. All others stay, because they may be a program's own.
    pub fn fill(&self, text: &str) -> String {
        replace(text, |name| self.value(name))
    }

    /// Fills in only the name of the service, and writes the number of the copy as [`SLOT`](crate::SLOT).
    pub fn fill_service(&self, text: &str) -> String {
        replace(text, |name| match name {
            ".Task.Slot" => Some(crate::SLOT.to_owned()),
            _ => self.value(name).filter(|_| name.starts_with(".Service.")),
        })
    }

    fn value(&self, name: &str) -> Option<String> {
        Some(match name {
            ".Node.ID" => self.node_id.to_owned(),
            ".Node.Hostname" => self.node_name.to_owned(),
            ".Node.Platform.OS" => "linux".to_owned(),
            ".Node.Platform.Architecture" => self.architecture.to_owned(),
            ".Service.ID" | ".Service.Name" => format!("{}_{}", self.project, self.service),
            ".Task.ID" => self.incarnation.to_owned(),
            ".Task.Name" => self.instance.to_owned(),
            ".Task.Slot" => self.number.to_string(),
            _ => return None,
        })
    }
}

fn replace(text: &str, value: impl Fn(&str) -> Option<String>) -> String {
    let mut parts = text.split("{{");
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let known = part.split_once("}}");
        match known.and_then(|(name, rest)| Some((value(name.trim())?, rest))) {
            Some((value, rest)) => filled.extend([value.as_str(), rest]),
            None => filled.extend(["{{", part]),
        }
    }
    filled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_placeholders_are_filled_in() {
        let values = Placeholders { node_name: "h2", number: 3, ..Placeholders::default() };
        for (text, filled) in [
            ("{{.Node.Hostname}}-{{ .Task.Slot }}", "h2-3"),
            ("{{.Name}} {{.Task.Slot}} {{", "{{.Name}} 3 {{"),
            ("}} plain", "}} plain"),
        ] {
            assert_eq!(values.fill(text), filled);
            assert_eq!(Placeholders::are_in(text), text != filled);
        }
    }
}
