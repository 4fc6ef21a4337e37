//! Reads the address of a target, and the credentials for it.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use base::environment::all_variables;
use fleet_types::backups::Target;

const NEEDED: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];

/// The target at this address, without its password.
pub fn read_target(text: &str) -> Result<Target> {
    parse(text, &all_variables().filter(|(_, value)| !value.is_empty()).collect())
}

/// No error repeats the address, which may have a secret by mistake.
fn parse(text: &str, environment: &BTreeMap<String, String>) -> Result<Target> {
    let text = text.trim().trim_end_matches('/');
    let folder = text.strip_prefix("file://").or(text.strip_prefix("local:")).unwrap_or(text);
    if folder.starts_with('/') {
        return Ok(Target { url: folder.to_owned(), ..Target::default() });
    }
    let endpoint = environment.get("AWS_ENDPOINT_URL").map(|url| url.trim_end_matches('/'));
    let address = match (text.strip_prefix("s3://"), endpoint) {
        (Some(bucket), Some(endpoint)) => format!("{endpoint}/{bucket}"),
        (Some(_), None) => {
            bail!("Name the server too, as in s3:s3.amazonaws.com/BUCKET, or set AWS_ENDPOINT_URL")
        }
        _ if text.starts_with("http://") || text.starts_with("https://") => text.to_owned(),
        _ => text.strip_prefix("s3:").unwrap_or_default().to_owned(),
    };
    if !address.rsplit("://").next().is_some_and(|rest| rest.contains('/')) {
        bail!(
            "A target is s3:https://SERVER/BUCKET, which may go on with a path, or the absolute path of a folder"
        );
    } else if address.contains(['@', '?', '#'])
        || !NEEDED.iter().all(|name| environment.contains_key(*name))
    {
        bail!(
            "A bucket needs its credentials in {}, and none in its address. \"sudo -E\" passes them on",
            NEEDED.join(" and ")
        );
    } else if environment.contains_key("AWS_SESSION_TOKEN") {
        bail!("Credentials with AWS_SESSION_TOKEN expire; backups need a key that lasts");
    }
    let mut variables = environment.clone();
    variables.retain(|name, _| NEEDED.contains(&name.as_str()));
    let region = environment.get("AWS_REGION").or(environment.get("AWS_DEFAULT_REGION"));
    variables.extend(region.map(|region| ("AWS_DEFAULT_REGION".to_owned(), region.clone())));
    Ok(Target { url: format!("s3:{address}"), variables, ..Target::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_what_restic_takes_and_has_no_secret() {
        let environment = NEEDED.map(|name| (name.to_owned(), "key".to_owned())).into();
        for (text, url) in [
            ("file:///mnt/nas/", "/mnt/nas"),
            ("https://s3.test/bucket/", "s3:https://s3.test/bucket"),
            ("s3:s3.test/bucket/fleet", "s3:s3.test/bucket/fleet"),
        ] {
            assert_eq!(parse(text, &environment).unwrap().url, url);
        }
        for text in [
            "nas",
            "/",
            "sftp:nas:/secret",
            "s3:https://s3.test",
            "s3://secret/a",
            "https://me:secret@s3.test/a",
        ] {
            assert!(
                !parse(text, &environment).unwrap_err().to_string().contains("secret"),
                "{text}"
            );
        }
        assert!(parse("s3:s3.test/bucket", &BTreeMap::new()).is_err());
    }
}
