//! Prepares the HTTP clients of the program.

use reqwest::{Client, ClientBuilder};

/// A builder that uses no proxy and trusts no certificate authority, until the caller adds them. By
/// default, reqwest would read the authorities of the host for each client, and fail if there are none.
pub fn builder() -> ClientBuilder {
    // An error means that a provider is installed already.
    drop(crate::crypto::provider().install_default());
    Client::builder().no_proxy().tls_certs_only([])
}
