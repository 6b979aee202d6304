//! Who may do what: keys, tokens, TLS, web pages of other origins, and the isolation of teams.

mod audit;
pub(crate) mod authentication_on_all_routes;
pub(crate) mod authorization;
mod caller_influence;
mod caller_isolation;
mod cors;
mod csrf_browser;
mod csrf_protection;
mod https_clients;
mod includes;
mod jwt;
mod key_revocation;
mod public_methods;
mod tenant_isolation;
pub(crate) mod tls;
mod unconfirmed_keys;
