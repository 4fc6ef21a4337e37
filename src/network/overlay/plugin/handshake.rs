//! What the driver says about itself. The Engine asks once, and remembers the answers until it ends.

use serde_json::{Value, json};

use super::calls::DRIVER;

/// The answer to a call about the driver itself; `None` for any other call.
pub fn handshake(call: &str) -> Option<Value> {
    Some(match call {
        "Plugin.Activate" => json!({"Implements": ["NetworkDriver", "IpamDriver"]}),
        "NetworkDriver.GetCapabilities" => json!({"Scope": "local", "ConnectivityScope": "global"}),
        "IpamDriver.GetCapabilities" => json!({"RequiresMACAddress": false}),
        "IpamDriver.GetDefaultAddressSpaces" => {
            json!({"LocalDefaultAddressSpace": DRIVER, "GlobalDefaultAddressSpace": DRIVER})
        }
        _ => return None,
    })
}
