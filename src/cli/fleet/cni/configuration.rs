//! What a runtime asks for: its configuration of a network, and the container.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use config::CniEnvironment;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};

use super::answer::{Failure, INVALID_CONFIGURATION, INVALID_ENVIRONMENT, UNREADABLE};

/// Maximum length of an interface's name. Source: `linux/if.h`, `IFNAMSIZ`.
const INTERFACE_BYTES_MAX: usize = 15;
/// The length of the ids that most runtimes choose, and of the part that they show in lists.
const RANDOM_ID_BYTES: usize = 64;
const SHORT_ID_BYTES: usize = 12;
/// `ctr` and `nerdctl` write the namespace of containerd before the id of a container. This is the
/// one that they use by themselves.
const DEFAULT_NAMESPACE: &str = "default-";

/// A plugin's part of a network configuration, as the runtime sends it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Configuration {
    #[serde(default)]
    name: String,
    /// The network of the cluster, if its name differs.
    network: Option<String>,
    pub(super) prev_result: Option<Map<String, Value>>,
    runtime_config: Option<Wishes>,
    args: Option<Args>,
    /// The containers that exist. Go writes an empty list as `null`; without any list, this is `None`.
    #[serde(default, rename = "cni.dev/valid-attachments", deserialize_with = "list_or_null")]
    valid: Option<Vec<Attachment>>,
}

#[derive(Debug, Default, Deserialize)]
struct Args {
    cni: Option<Wishes>,
}

/// What the user has chosen for one container.
#[derive(Debug, Default, Deserialize)]
struct Wishes {
    ips: Option<Vec<String>>,
    mac: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Attachment {
    #[serde(rename = "containerID")]
    container: String,
    #[serde(rename = "ifname")]
    interface: String,
}

fn list_or_null<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Vec<Attachment>>, D::Error> {
    let list = Option::<Vec<Attachment>>::deserialize(deserializer)?;
    Ok(Some(list.unwrap_or_default()))
}

fn invalid(why: impl Into<String>) -> Failure {
    Failure::new(INVALID_CONFIGURATION, why)
}

impl Configuration {
    pub(super) fn parse(value: Value) -> Result<Self, Failure> {
        let unreadable = |error: serde_json::Error| {
            Failure::new(UNREADABLE, format!("the network configuration can't be read: {error}"))
        };
        let configuration = Self::deserialize(value).map_err(unreadable)?;
        for (field, name) in [("name", &*configuration.name), ("network", configuration.network())]
        {
            if !is_name(name) {
                return Err(invalid(format!("the network configuration has no valid {field}")));
            }
        }
        Ok(configuration)
    }

    fn network(&self) -> &str {
        self.network.as_deref().unwrap_or(&self.name)
    }

    /// The part of a request to the agent that says which network is meant.
    pub(super) fn request(&self) -> Value {
        json!({"Configuration": self.name, "Network": self.network()})
    }

    /// The request for a command that concerns one container.
    pub(super) fn container_request(&self, runtime: &CniEnvironment) -> Result<Value, Failure> {
        let mut wrong = Vec::new();
        if !is_name(&runtime.container) {
            wrong.push("CNI_CONTAINERID");
        }
        if !is_interface(&runtime.interface) {
            wrong.push("CNI_IFNAME");
        }
        if runtime.namespace.is_empty() && runtime.command != "DEL" {
            wrong.push("CNI_NETNS");
        }
        if !wrong.is_empty() {
            let why = format!("missing or invalid: {}", wrong.join(", "));
            return Err(Failure::new(INVALID_ENVIRONMENT, why));
        }
        let mut request = self.request();
        request["Container"] = json!(runtime.container);
        request["Interface"] = json!(runtime.interface);
        request["Sandbox"] = json!(runtime.namespace);
        Ok(request)
    }

    /// The request that connects a container.
    pub(super) fn add_request(&self, runtime: &CniEnvironment) -> Result<Value, Failure> {
        let mut request = self.container_request(runtime)?;
        let is_second = self.has_interface(&runtime.interface);
        let args = Arguments(&runtime.args);
        // These arguments are for all plugins, and the first one has used them.
        let of_args = |name| args.get(name).filter(|_| !is_second).map(str::to_owned);
        let given =
            [self.runtime_config.as_ref(), self.args.as_ref().and_then(|it| it.cni.as_ref())];
        let given = || given.into_iter().flatten();
        let addresses = given().find_map(|wishes| wishes.ips.clone().filter(|ips| !ips.is_empty()));
        let addresses = addresses.or_else(|| Some(vec![of_args("IP")?])).unwrap_or_default();
        request["IsSecond"] = json!(is_second);
        request["Address"] = json!(parse_address(&addresses)?);
        let mac = given().find_map(|wishes| wishes.mac.clone()).or_else(|| of_args("MAC"));
        request["Mac"] = json!(mac.filter(|mac| !mac.is_empty()));
        request["Names"] = json!(names(&runtime.container, &args));
        Ok(request)
    }

    /// Whether an earlier plugin has created this interface in the container.
    fn has_interface(&self, name: &str) -> bool {
        let is_same = |interface: &Value| {
            let sandbox = interface["sandbox"].as_str().unwrap_or_default();
            interface["name"] == name && !sandbox.is_empty()
        };
        self.interfaces().any(is_same)
    }

    /// The interfaces in the result of earlier plugins, or of the command `ADD`.
    fn interfaces(&self) -> impl Iterator<Item = &Value> {
        let all = self.prev_result.as_ref().and_then(|result| result.get("interfaces"));
        all.and_then(Value::as_array).into_iter().flatten()
    }

    /// The request that disconnects all containers that don't exist any more.
    pub(super) fn garbage_request(&self) -> Result<Value, Failure> {
        // Without a list, every container would be disconnected.
        let valid =
            self.valid.as_ref().ok_or_else(|| invalid("cni.dev/valid-attachments is missing"))?;
        let valid = valid.iter().map(|it| [&*it.container, &*it.interface]);
        let mut request = self.request();
        request["Valid"] = json!(valid.collect::<Vec<_>>());
        Ok(request)
    }

    /// Whether the result of the command `ADD` has this address.
    pub(super) fn expects(&self, address: &str) -> Result<bool, Failure> {
        let result = self.prev_result.as_ref().ok_or_else(|| invalid("prevResult is missing"))?;
        let all = result.get("ips").and_then(Value::as_array);
        Ok(all.is_some_and(|all| all.iter().any(|ip| ip["address"] == address)))
    }

    /// Whether the result of the command `ADD` has an interface with this name and hardware address.
    pub(super) fn lists(&self, name: &str, mac: &str) -> bool {
        self.interfaces().any(|interface| interface["name"] == name && interface["mac"] == mac)
    }
}

/// Ids of containers and names of networks have the same form.
fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|one| one.is_ascii_alphanumeric() || "_.-".contains(one))
}

fn is_interface(name: &str) -> bool {
    !matches!(name, "" | "." | "..")
        && name.len() <= INTERFACE_BYTES_MAX
        && !name.contains(|one: char| one == '/' || one == ':' || one.is_whitespace())
}

/// Reads the one address that a container can have, such as `10.128.0.10` or `10.128.0.10/16`.
fn parse_address(addresses: &[String]) -> Result<Option<Ipv4Addr>, Failure> {
    let [address] = addresses else {
        return match addresses.len() {
            0 => Ok(None),
            _ => Err(invalid("a container can have only one address in a network")),
        };
    };
    match address.split('/').next().unwrap_or_default().parse() {
        Ok(IpAddr::V4(address)) => Ok(Some(address)),
        Ok(IpAddr::V6(_)) => Err(invalid(format!("{address}: the network has no IPv6"))),
        Err(error) => Err(invalid(format!("{address}: {error}"))),
    }
}

/// The text of `CNI_ARGS`.
struct Arguments<'a>(&'a str);

impl<'a> Arguments<'a> {
    fn get(&self, name: &str) -> Option<&'a str> {
        let mut all = self.0.split(';').filter_map(|one| one.split_once('='));
        all.find(|(key, value)| *key == name && !value.is_empty()).map(|(_, value)| value)
    }
}

/// The names under which other containers find this one.
fn names(id: &str, args: &Arguments<'_>) -> BTreeSet<String> {
    if let Some(pod) = args.get("K8S_POD_NAME") {
        return [pod.to_owned()].into();
    }
    let own = id.strip_prefix(DEFAULT_NAMESPACE).unwrap_or(id);
    let random = own.get(own.len().saturating_sub(RANDOM_ID_BYTES)..).unwrap_or_default();
    let is_random =
        random.len() == RANDOM_ID_BYTES && random.bytes().all(|byte| byte.is_ascii_hexdigit());
    let short = random.get(..SHORT_ID_BYTES).filter(|_| is_random);
    // `nerdctl` passes `--hostname` for clients of DHCP. Without it, this is the short id.
    let host = args.get("NERDCTL_CNI_DHCP_HOSTNAME");
    let all = [Some(if is_random { random } else { own }), short, host];
    all.into_iter().flatten().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runtime() -> CniEnvironment {
        CniEnvironment {
            command: "ADD".to_owned(),
            container: "default-web".to_owned(),
            namespace: "/proc/7/ns/net".to_owned(),
            interface: "eth0".to_owned(),
            args: "IgnoreUnknown=1".to_owned(),
        }
    }

    fn parse(configuration: Value) -> Result<Configuration, Failure> {
        Configuration::parse(configuration)
    }

    #[test]
    fn a_container_is_described_to_the_agent() {
        let request = parse(json!({"name": "shop", "type": "portolan"})).unwrap();
        let wanted = json!({
            "Configuration": "shop", "Network": "shop", "Container": "default-web",
            "Interface": "eth0", "Sandbox": "/proc/7/ns/net", "IsSecond": false, "Address": null,
            "Mac": null, "Names": ["web"],
        });
        assert_eq!(request.add_request(&runtime()).unwrap(), wanted);
        let request = parse(json!({"name": "a", "network": "shop"})).unwrap().request();
        assert_eq!(request, json!({"Configuration": "a", "Network": "shop"}));
    }

    #[test]
    fn users_choose_addresses() {
        let with_args = |args: &str| CniEnvironment { args: args.to_owned(), ..runtime() };
        let chain = json!([{"name": "cni0"}, {"name": "eth0", "sandbox": "/proc/7/ns/net"}]);
        for (configuration, args, address, mac) in [
            (json!({}), "", json!(null), json!(null)),
            (json!({"runtimeConfig": null, "args": null}), "IP=;MAC=", json!(null), json!(null)),
            (
                json!({"runtimeConfig": {"ips": ["10.0.0.4/16"]}}),
                "IP=10.0.0.5",
                json!("10.0.0.4"),
                json!(null),
            ),
            (json!({"args": {"cni": {"ips": ["10.0.0.4"]}}}), "", json!("10.0.0.4"), json!(null)),
            (
                json!({"runtimeConfig": {"mac": "02:00:00:00:00:01"}}),
                "",
                json!(null),
                json!("02:00:00:00:00:01"),
            ),
            (
                json!({}),
                "A=1;IP=10.0.0.5;MAC=02:00:00:00:00:02",
                json!("10.0.0.5"),
                json!("02:00:00:00:00:02"),
            ),
            // They are for the plugin that has created the first interface.
            (
                json!({"prevResult": {"interfaces": chain}}),
                "IP=10.0.0.5;MAC=2",
                json!(null),
                json!(null),
            ),
        ] {
            let mut configuration = configuration;
            configuration["name"] = json!("shop");
            let shown = configuration.to_string();
            let request = parse(configuration).unwrap().add_request(&with_args(args)).unwrap();
            assert_eq!((&request["Address"], &request["Mac"]), (&address, &mac), "{shown} {args}");
        }
        for wrong in [json!(["10.0.0.4", "10.0.0.5"]), json!(["fd00::1"]), json!(["10.0.0"])] {
            let wrong = parse(json!({"name": "shop", "runtimeConfig": {"ips": wrong}})).unwrap();
            assert_eq!(wrong.add_request(&runtime()).unwrap_err().code, INVALID_CONFIGURATION);
        }
    }

    #[test]
    fn containers_have_the_names_that_their_users_know() {
        let random = "0123456789abcdef".repeat(4);
        let hex = [&*random, "0123456789ab"];
        for (id, args, names) in [
            ("web", "", &["web"][..]),
            ("default-web", "", &["web"]),
            ("blue-web", "", &["blue-web"]),
            (&*random, "", &hex),
            (&*format!("blue-{random}"), "NERDCTL_CNI_DHCP_HOSTNAME=0123456789ab", &hex),
            (
                &*format!("default-{random}"),
                "NERDCTL_CNI_DHCP_HOSTNAME=db",
                &[hex[0], hex[1], "db"],
            ),
            (&*random, "K8S_POD_NAMESPACE=a;K8S_POD_NAME=web-0", &["web-0"]),
        ] {
            let wanted = names.iter().copied().map(str::to_owned).collect();
            assert_eq!(super::names(id, &Arguments(args)), wanted, "{id} {args}");
        }
    }

    #[test]
    fn invalid_requests_are_refused() {
        for (configuration, code) in [
            (json!([]), UNREADABLE),
            (json!({"name": 1}), UNREADABLE),
            (json!({"name": "a", "prevResult": "x"}), UNREADABLE),
            (json!({}), INVALID_CONFIGURATION),
            (json!({"name": "../a"}), INVALID_CONFIGURATION),
            (json!({"name": "a", "network": "b/c"}), INVALID_CONFIGURATION),
        ] {
            let shown = configuration.to_string();
            assert_eq!(parse(configuration).unwrap_err().code, code, "{shown}");
        }
        let shop = parse(json!({"name": "shop"})).unwrap();
        let empty = CniEnvironment::default();
        let failure = shop.add_request(&empty).unwrap_err();
        let why = "missing or invalid: CNI_CONTAINERID, CNI_IFNAME, CNI_NETNS";
        assert_eq!((failure.code, &*failure.message), (INVALID_ENVIRONMENT, why));
        for interface in ["", ".", "..", "a/b", "a b", "a:1", "0123456789abcdef"] {
            let runtime = CniEnvironment { interface: interface.to_owned(), ..runtime() };
            assert!(shop.add_request(&runtime).is_err(), "{interface:?}");
        }
        let without =
            CniEnvironment { command: "DEL".to_owned(), namespace: String::new(), ..runtime() };
        assert!(shop.container_request(&without).is_ok());
    }

    #[test]
    fn only_a_list_says_what_is_garbage() {
        let key = "cni.dev/valid-attachments";
        let request = |configuration| parse(configuration).unwrap().garbage_request();
        assert!(request(json!({"name": "shop"})).is_err());
        assert_eq!(request(json!({"name": "shop", key: null})).unwrap()["Valid"], json!([]));
        let valid = json!([{"containerID": "a", "ifname": "eth0"}]);
        let request = request(json!({"name": "shop", key: valid})).unwrap();
        assert_eq!(request["Valid"], json!([["a", "eth0"]]));
    }
}
