//! The configuration of one class at one revision.

use oprc_types::catalog::{ConfigEntry, ConfigValue};
use oprc_types::error::Problem;
use oprc_types::id::ClassName;

use super::secret_keys::SecretKeys;

/// The configuration of a class, with encrypted secrets.
#[derive(Debug, Clone, Default)]
pub struct ClassConfig {
    /// Ordered by name.
    pub entries: Vec<ConfigEntry>,
    keys: SecretKeys,
}

impl ClassConfig {
    pub fn new(entries: Vec<ConfigEntry>, keys: SecretKeys) -> Self {
        Self { entries, keys }
    }

    /// The [ids](secret_id) of the secrets.
    pub fn secret_ids(&self) -> Vec<u64> {
        self.entries.iter().filter_map(secret_id).collect()
    }

    /// The names and plain texts of `entries`, which are those of `class`, or were at an earlier
    /// time.
    ///
    /// # Errors
    /// Those of [`SecretKeys::decrypt`].
    pub(crate) fn decrypt(
        &self,
        class: &ClassName,
        entries: Vec<ConfigEntry>,
    ) -> Result<Vec<(String, String)>, Problem> {
        let mut texts = Vec::with_capacity(entries.len());
        for ConfigEntry { name, value, .. } in entries {
            let text = match value {
                Some(ConfigValue::Text(text)) => text,
                Some(ConfigValue::Secret(secret)) => self.keys.decrypt(class, &name, &secret)?,
                None => continue,
            };
            texts.push((name, text));
        }
        Ok(texts)
    }
}

/// Identifies a secret until it is set again: the beginning of its random nonce. `None` for other
/// entries.
pub fn secret_id(entry: &ConfigEntry) -> Option<u64> {
    match &entry.value {
        Some(ConfigValue::Secret(secret)) => {
            secret.data.first_chunk().copied().map(u64::from_be_bytes)
        }
        _ => None,
    }
}
