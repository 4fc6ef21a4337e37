//! What the runtime gets: the container's connection, or an error.

use config::CniEnvironment;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::version::Version;

// Codes of errors. Source: CNI 1.1.0, "Error"; plugins choose the meaning of 100 and above.
pub(super) const INCOMPATIBLE_VERSION: u32 = 1;
pub(super) const INVALID_ENVIRONMENT: u32 = 4;
pub(super) const INPUT_FAILED: u32 = 5;
pub(super) const UNREADABLE: u32 = 6;
pub(super) const INVALID_CONFIGURATION: u32 = 7;
pub(super) const TRY_LATER: u32 = 11;
pub(super) const UNAVAILABLE: u32 = 50;
pub(super) const FAILED: u32 = 100;

/// Why a command has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) code: u32,
    pub(super) message: String,
}

impl Failure {
    pub(super) fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    pub(super) fn show(&self, version: Version) -> Value {
        json!({"cniVersion": version.name(), "code": self.code, "msg": self.message})
    }
}

/// The connection of a container, as the agent reports it.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Connection {
    pub(super) interface: String,
    /// With the length of the subnet, such as 10.128.16.1/16.
    pub(super) address: String,
    pub(super) mac: String,
    /// Only of a new connection.
    #[serde(default)]
    pub(super) mtu: u32,
}

impl Connection {
    /// Adds this connection to what earlier plugins have done for the container.
    ///
    /// The address of a second interface is left out. In `CHECK`, the standard plugins look for all
    /// addresses of the result on their own interface, and cri-o starts no pod for which that fails.
    pub(super) fn show(
        &self,
        version: Version,
        runtime: &CniEnvironment,
        mut result: Map<String, Value>,
    ) -> Value {
        let sandbox = &runtime.namespace;
        let mut interface = json!({"name": self.interface, "mac": self.mac, "sandbox": sandbox});
        if version >= Version::V1_1_0 {
            interface["mtu"] = json!(self.mtu);
        }
        let index = add(&mut result, "interfaces", interface);
        let mut address = json!({"address": self.address, "interface": index});
        if version < Version::V1_0_0 {
            address["version"] = json!("4");
        }
        if self.interface == runtime.interface {
            add(&mut result, "ips", address);
        }
        result.insert("cniVersion".to_owned(), json!(version.name()));
        Value::Object(result)
    }
}

/// Adds an item to a list, and returns its index. Go writes an empty list as `null`.
fn add(result: &mut Map<String, Value>, list: &str, item: Value) -> usize {
    let list = result.entry(list).or_insert_with(|| json!([]));
    if !list.is_array() {
        *list = json!([]);
    }
    let items = list.as_array_mut().map(|items| {
        items.push(item);
        items.len()
    });
    items.unwrap_or(1) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection() -> Connection {
        let text = r#"{"Interface": "eth0", "Address": "10.128.16.1/16", "Mac": "02:50:0a:80:10:01",
            "Mtu": 1450}"#;
        serde_json::from_str(text).unwrap()
    }

    fn runtime(interface: &str) -> CniEnvironment {
        let (namespace, interface) = ("/run/netns/a".to_owned(), interface.to_owned());
        CniEnvironment { namespace, interface, ..CniEnvironment::default() }
    }

    #[test]
    fn a_second_interface_is_listed_without_its_address() {
        let ips = json!([{"address": "10.88.0.2/16", "interface": 0}]);
        let earlier = json!({"interfaces": [{"name": "net0"}], "ips": ips});
        let earlier = earlier.as_object().unwrap().clone();
        let shown = connection().show(Version::V1_0_0, &runtime("net0"), earlier);
        assert_eq!((&shown["interfaces"][1]["name"], &shown["ips"]), (&json!("eth0"), &ips));
    }

    #[test]
    fn each_version_has_its_own_format() {
        let interface =
            json!({"name": "eth0", "mac": "02:50:0a:80:10:01", "sandbox": "/run/netns/a"});
        let mut with_mtu = interface.clone();
        with_mtu["mtu"] = json!(1450);
        let address = json!({"address": "10.128.16.1/16", "interface": 0});
        let mut with_version = address.clone();
        with_version["version"] = json!("4");
        for (version, interface, address) in [
            ("0.3.0", &interface, &with_version),
            ("0.3.1", &interface, &with_version),
            ("0.4.0", &interface, &with_version),
            ("1.0.0", &interface, &address),
            ("1.1.0", &with_mtu, &address),
        ] {
            let version = Version::parse(Some(version)).unwrap();
            let shown = connection().show(version, &runtime("eth0"), Map::new());
            let wanted =
                json!({"cniVersion": version.name(), "interfaces": [interface], "ips": [address]});
            assert_eq!(shown, wanted);
        }
    }

    #[test]
    fn the_result_of_earlier_plugins_stays() {
        let earlier = json!({
            "cniVersion": "1.0.0",
            "interfaces": [{"name": "cni0"}, {"name": "eth0", "sandbox": "/run/netns/a"}],
            "ips": null,
            "routes": [{"dst": "0.0.0.0/0"}],
            "dns": {},
        });
        let earlier = earlier.as_object().unwrap().clone();
        let shown = connection().show(Version::V1_0_0, &runtime("eth0"), earlier);
        assert_eq!(shown["interfaces"].as_array().unwrap().len(), 3);
        assert_eq!(shown["ips"], json!([{"address": "10.128.16.1/16", "interface": 2}]));
        assert_eq!(shown["routes"], json!([{"dst": "0.0.0.0/0"}]));
    }
}
