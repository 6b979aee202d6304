//! The configuration that guests read: values, and secrets that only hosts can decrypt.

mod class_config;
mod secret_keys;

pub use class_config::{ClassConfig, secret_id};
pub use secret_keys::{SecretKeyError, SecretKeys};
