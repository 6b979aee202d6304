//! The configuration of a class: texts and secrets that its code reads by their names.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::error::{Code, Problem};
use crate::id::ConfigName;
use crate::limits::{CONFIG_BYTES_MAX, CONFIG_VALUE_BYTES_MAX, CONFIG_VALUES_MAX};

/// A value or secret in the configuration of a class.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConfigEntry {
    /// A [`ConfigName`], unique in its class.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Absent only for a kind that this build does not know.
    #[prost(oneof = "ConfigValue", tags = "2, 3")]
    pub value: Option<ConfigValue>,
    /// When it was set, in milliseconds since the Unix epoch; 0 for a value in the manifest.
    #[prost(uint64, tag = "4")]
    pub changed_at_ms: u64,
}

/// The content of a [`ConfigEntry`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum ConfigValue {
    /// A value that is not secret.
    #[prost(string, tag = "2")]
    Text(String),
    /// A secret.
    #[prost(message, tag = "3")]
    Secret(EncryptedSecret),
}

/// A secret as the catalog stores it. Only hosts have the keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EncryptedSecret {
    /// The id of the key.
    #[prost(fixed64, tag = "1")]
    pub key_id: u64,
    /// A random nonce, followed by the encrypted text and its authentication tag.
    #[prost(bytes = "bytes", tag = "2")]
    pub data: Bytes,
}

impl ConfigEntry {
    /// Whether it is a secret.
    pub const fn is_secret(&self) -> bool {
        matches!(self.value, Some(ConfigValue::Secret(_)))
    }

    fn value_bytes(&self) -> usize {
        match &self.value {
            Some(ConfigValue::Text(text)) => text.len(),
            Some(ConfigValue::Secret(secret)) => secret.data.len(),
            None => 0,
        }
    }
}

/// Checks the names and sizes of new values, before secrets are encrypted.
///
/// # Errors
/// `invalid` for a name; `payload-too-large` for a value.
pub fn check_new_values(entries: &[ConfigEntry]) -> Result<(), Problem> {
    for entry in entries {
        let name = ConfigName::parse(&entry.name)?;
        let bytes = entry.value_bytes();
        if bytes > CONFIG_VALUE_BYTES_MAX {
            return Err(too_large(format!(
                "{name} has {bytes} bytes; {CONFIG_VALUE_BYTES_MAX} are allowed"
            )));
        }
    }
    Ok(())
}

/// Checks the number and the total size of the values of a class. For a secret, the encrypted size
/// counts.
///
/// # Errors
/// `payload-too-large`.
pub fn check_total(entries: &[ConfigEntry]) -> Result<(), Problem> {
    let count = entries.len();
    if count > CONFIG_VALUES_MAX {
        let detail =
            format!("the configuration has {count} values; {CONFIG_VALUES_MAX} are allowed");
        return Err(too_large(detail));
    }
    let bytes: usize = entries
        .iter()
        .map(|entry| entry.name.len() + entry.value_bytes())
        .sum();
    if bytes > CONFIG_BYTES_MAX {
        let detail = format!("the configuration has {bytes} bytes; {CONFIG_BYTES_MAX} are allowed");
        return Err(too_large(detail));
    }
    Ok(())
}

fn too_large(detail: String) -> Problem {
    Problem::new(Code::PayloadTooLarge, detail)
}

/// The configuration that the code of a class sees, ordered by name: the values in the manifest,
/// replaced and completed by those that were set without a deployment.
pub fn merge_config(manifest: &[ConfigEntry], set: &[ConfigEntry]) -> Vec<ConfigEntry> {
    let mut merged = BTreeMap::new();
    for entry in manifest.iter().chain(set) {
        merged.insert(&entry.name, entry);
    }
    merged.into_values().cloned().collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn entry(name: &str, value: &str) -> ConfigEntry {
        let value = Some(ConfigValue::Text(value.to_owned()));
        ConfigEntry {
            name: name.to_owned(),
            value,
            changed_at_ms: 0,
        }
    }

    #[test]
    fn size_of_each_value_is_limited() {
        let check = |bytes| check_new_values(&[entry("A", &"x".repeat(bytes))]);
        assert!(check(CONFIG_VALUE_BYTES_MAX).is_ok());
        assert_eq!(
            check(CONFIG_VALUE_BYTES_MAX + 1).unwrap_err().kind(),
            Code::PayloadTooLarge
        );
        assert_eq!(
            check_new_values(&[entry("1", "")]).unwrap_err().kind(),
            Code::Invalid
        );
    }

    #[test]
    fn number_and_total_size_of_values_are_limited() {
        let many = |count| check_total(&vec![entry("A", ""); count]);
        assert!(many(CONFIG_VALUES_MAX).is_ok());
        assert_eq!(
            many(CONFIG_VALUES_MAX + 1).unwrap_err().kind(),
            Code::PayloadTooLarge
        );
        let large =
            |bytes: usize| check_total(&[entry("A", &"x".repeat(bytes - 2)), entry("B", "")]);
        assert!(large(CONFIG_BYTES_MAX).is_ok());
        assert_eq!(
            large(CONFIG_BYTES_MAX + 1).unwrap_err().kind(),
            Code::PayloadTooLarge
        );
    }

    #[test]
    fn set_value_replaces_that_of_the_manifest() {
        let manifest = [entry("B", "manifest"), entry("C", "manifest")];
        let merged = merge_config(&manifest, &[entry("A", "set"), entry("B", "set")]);
        assert_eq!(
            merged,
            [entry("A", "set"), entry("B", "set"), entry("C", "manifest")]
        );
    }
}
