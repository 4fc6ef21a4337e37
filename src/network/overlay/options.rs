//! The options in the record of a network.

pub use netspec::NetworkOptions;
use serde::Deserialize as _;

use super::records::NetworkRecord;

/// The field of a network's record that has its options. Earlier versions keep it when they write.
const FIELD: &str = "options";

impl NetworkRecord {
    /// Whether the record has options. Those of the first format have none.
    pub fn has_options(&self) -> bool {
        self.later.contains_key(FIELD)
    }

    /// The options of this network.
    pub fn options(&self) -> NetworkOptions {
        let options = self.later.get(FIELD).map(NetworkOptions::deserialize);
        options.and_then(Result::ok).unwrap_or_default()
    }

    /// Replaces the options.
    pub fn set_options(&mut self, options: &NetworkOptions) {
        self.later.insert(FIELD.to_owned(), serde_json::json!(options));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_later_versions_survive_a_change() {
        let text = r#"{"name": "a", "number": 1, "subnet": "10.1.0.0/16", "options": {"new": 7}}"#;
        let mut network: NetworkRecord = serde_json::from_str(text).unwrap();
        network.set_options(&NetworkOptions { internal: true, ..network.options() });
        assert!(network.options().internal);
        assert_eq!(serde_json::to_value(&network).unwrap()["options"]["new"], 7);
    }
}
