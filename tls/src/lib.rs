//! TLS with peers that may be hostile.
//!
//! This is a crate of its own, because `vendor/zenoh-link-tls` needs it too.

mod chain_limit;
mod client_config;

pub use chain_limit::ChainLimit;
pub use client_config::https_client_config;
