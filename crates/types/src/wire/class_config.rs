//! Changes and reads of the configuration of a class.

use std::fmt;

use crate::catalog::ConfigEntry;

/// Sets and removes values or secrets of a class. Its debug output does not contain them.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct ChangeConfig {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The new entries. They replace those with the same names. A request has secrets as texts; the
    /// host encrypts them before the catalog gets them.
    #[prost(message, repeated, tag = "2")]
    pub set: Vec<ConfigEntry>,
    /// The names of the entries to remove.
    #[prost(string, repeated, tag = "3")]
    pub removed: Vec<String>,
    /// All these entries are secrets; otherwise none is.
    #[prost(bool, tag = "4")]
    pub secret: bool,
    /// As [`super::Rollback::scopes`], for the current version and its canary.
    #[prost(string, repeated, tag = "6")]
    pub scopes: Vec<String>,
}

impl fmt::Debug for ChangeConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChangeConfig")
            .field("class", &self.class)
            .finish_non_exhaustive()
    }
}

/// Reads the configuration of a class, without its secrets.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReadConfig {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
}

/// The configuration of a class.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConfigRead {
    /// Ordered by name. Secrets have no data.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<ConfigEntry>,
}
