//! TLS with peers that may be hostile.

mod chain_limit;
mod client_config;

pub use chain_limit::ChainLimit;
pub use client_config::https_client_config;
