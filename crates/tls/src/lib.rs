//! TLS with peers that may be hostile.

mod chain_limit;
mod client_config;
mod client_options;
mod crypto_provider;

pub use chain_limit::ChainLimit;
pub use client_config::https_client_config;
pub use client_options::{ClientOptions, Identity, Verification};
pub use crypto_provider::crypto_provider;
