//! HTTP clients for servers that the user does not control.

use oprc_tls::https_client_config;
use reqwest::{Client, ClientBuilder};

/// Returns a builder whose client limits the certificate chains of servers. Blocks on the file system.
pub(crate) fn builder() -> ClientBuilder {
    match https_client_config() {
        Ok(tls) => Client::builder().use_preconfigured_tls(tls),
        // A machine without root certificates can still use HTTP. It checks the signatures of no chain.
        Err(_) => Client::builder(),
    }
}
