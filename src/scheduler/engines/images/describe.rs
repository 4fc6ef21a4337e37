//! Reads platforms and times from what an Engine says of an image.

use bollard::models::ImageInspect;
use fleet_types::Platform;
use jiff::Timestamp;

/// Parses `linux/arm64/v8`, `arm64` or the kernel's `linux/aarch64`. The variant is dropped.
pub fn parse_platform(text: &str) -> Option<Platform> {
    let text = text.to_ascii_lowercase();
    let (os, architecture) = match text.split('/').collect::<Vec<_>>()[..] {
        [architecture] if !matches!(architecture, "linux" | "windows") => ("linux", architecture),
        [os, architecture] | [os, architecture, _] => (os, architecture),
        _ => return None,
    };
    let architecture = match architecture {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "i386" | "i686" => "386",
        "armhf" | "armel" | "armv6l" | "armv7l" | "armv8l" => "arm",
        "loongarch64" => "loong64",
        other => other,
    };
    // Manifest lists have attestations as entries for `unknown/unknown`.
    let is_known = |part: &str| !part.is_empty() && part != "unknown";
    (is_known(os) && is_known(architecture))
        .then(|| Platform { os: os.to_owned(), architecture: architecture.to_owned() })
}

/// The platform of the variant that the Engine has.
pub fn platform_of(image: &ImageInspect) -> Platform {
    let (os, architecture) = (image.os.as_deref(), image.architecture.as_deref());
    let text = format!("{}/{}", os.unwrap_or_default(), architecture.unwrap_or_default());
    parse_platform(&text).unwrap_or_default()
}

/// When the image was built, in seconds since 1970; 0 if that is unknown.
pub fn created_at(image: &ImageInspect) -> u64 {
    image.created.as_deref().and_then(parse_time).unwrap_or(0)
}

/// When the image last got a tag; 0 if that is unknown, as after a pull into the classic store.
pub fn tagged_at(image: &ImageInspect) -> u64 {
    let time = image.metadata.as_ref().and_then(|metadata| metadata.last_tag_time.as_deref());
    time.and_then(parse_time).unwrap_or(0)
}

/// Parses a time of RFC 3339 into seconds since 1970.
fn parse_time(text: &str) -> Option<u64> {
    u64::try_from(text.parse::<Timestamp>().ok()?.as_second()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn platforms_get_the_spelling_of_go() {
        for (text, expected) in [
            ("linux/amd64", Some("linux/amd64")),
            ("Linux/x86_64", Some("linux/amd64")),
            ("linux/arm/v7", Some("linux/arm")),
            ("aarch64", Some("linux/arm64")),
            ("unknown/unknown", None),
            ("linux", None),
            ("", None),
        ] {
            assert_eq!(parse_platform(text).map(|p| p.to_string()).as_deref(), expected, "{text}");
        }
    }
}
