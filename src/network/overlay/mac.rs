//! Hardware addresses of network interfaces.

use std::net::Ipv4Addr;

/// The hardware address of a container in a network. It follows from the container's address, so that
/// it is the same each time.
pub(super) fn of(address: Ipv4Addr) -> [u8; 6] {
    let [a, b, c, d] = address.octets();
    [0x02, 0x50, a, b, c, d] // the first byte says that no manufacturer has given it
}

pub(super) fn show(mac: &[u8]) -> String {
    let bytes: Vec<_> = mac.iter().map(|byte| format!("{byte:02x}")).collect();
    bytes.join(":")
}

/// A text that is not the hardware address of one interface.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no hardware address, such as 02:00:00:00:00:01")]
pub struct InvalidMac(String);

/// [`read_mac`] with a text as its error.
///
/// # Errors
///
/// The text of an [`InvalidMac`].
#[deprecated(note = "use `read_mac`")]
pub fn parse_mac(text: &str) -> Result<[u8; 6], String> {
    read_mac(text).map_err(|error| error.to_string())
}

/// Parses the hardware address of one interface. Those with an odd first byte belong to groups.
///
/// # Errors
///
/// If the text has another form, or names a group.
pub fn read_mac(text: &str) -> Result<[u8; 6], InvalidMac> {
    let byte = |text: &str| {
        let is_byte = text.len() == 2 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        is_byte.then(|| u8::from_str_radix(text, 16).ok()).flatten()
    };
    let bytes: Option<Vec<u8>> = text.split([':', '-']).map(byte).collect();
    let mac = bytes.and_then(|bytes| <[u8; 6]>::try_from(bytes).ok());
    mac.filter(|mac| mac[0] & 1 == 0 && *mac != [0; 6]).ok_or_else(|| InvalidMac(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_address_of_one_interface_is_accepted() {
        let mac = [2, 0, 0, 0, 0, 0xab];
        for text in ["02:00:00:00:00:AB", "02-00-00-00-00-ab"] {
            assert_eq!(read_mac(text), Ok(mac));
        }
        assert_eq!(read_mac(&show(&mac)), Ok(mac));
        assert!(read_mac(&show(&of(Ipv4Addr::new(10, 128, 16, 5)))).is_ok());
        for text in [
            "",
            "02:00:00:00:00",
            "02:00:00:00:00:00:00",
            "2:0:0:0:0:1",
            "+2:00:00:00:00:01",
            "01:00:5e:00:00:01",
            "ff:ff:ff:ff:ff:ff",
            "00:00:00:00:00:00",
        ] {
            assert!(read_mac(text).is_err(), "{text}");
        }
    }
}
