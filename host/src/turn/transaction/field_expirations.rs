//! The times that a turn has set for the deletion of fields.

use std::collections::BTreeMap;

use oprc_types::catalog::ClassLimits;
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;

/// Counted for each time in addition to the field's key.
const OVERHEAD_BYTES: usize = 64;

/// The times that a turn has set for the deletion of fields.
#[derive(Debug, Default, Clone)]
pub(crate) struct FieldExpirations {
    /// In milliseconds since the Unix epoch. `None` if the field is to remain.
    due_ms: BTreeMap<FieldKey, Option<u64>>,
    bytes: usize,
}

impl FieldExpirations {
    /// Their size in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of fields.
    pub(super) fn items(&self) -> usize {
        self.due_ms.len()
    }

    /// Whether a field gets a time. Its record creates the object.
    pub(super) fn has_time(&self) -> bool {
        self.due_ms.values().any(Option::is_some)
    }

    /// Sets when a field is deleted.
    ///
    /// # Errors
    /// `write-limit` above the class's `write_keys`.
    pub(crate) fn set(
        &mut self,
        key: FieldKey,
        due_ms: Option<u64>,
        limits: &ClassLimits,
    ) -> Result<(), Problem> {
        let bytes = key.as_str().len() + OVERHEAD_BYTES;
        if self.due_ms.insert(key, due_ms).is_none() {
            self.bytes += bytes;
        }
        if self.due_ms.len() as u64 <= limits.write_keys {
            return Ok(());
        }
        let detail = format!(
            "the turn sets the expiry of more than write_keys = {} fields",
            limits.write_keys
        );
        Err(Problem::new(Code::WriteLimit, detail)
            .hint("set fewer per call, or raise the limit in the manifest"))
    }

    /// The fields with their times.
    pub(crate) fn into_times(self) -> impl Iterator<Item = (FieldKey, Option<u64>)> {
        self.due_ms.into_iter()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn key(name: &str) -> FieldKey {
        FieldKey::parse(name).unwrap()
    }

    #[test]
    fn last_time_of_a_field_counts_and_their_number_is_limited() {
        let limits = ClassLimits {
            write_keys: 2,
            ..ClassLimits::default()
        };
        let mut expirations = FieldExpirations::default();
        expirations.set(key("a"), Some(5), &limits).unwrap();
        expirations.set(key("b"), Some(6), &limits).unwrap();
        let bytes = expirations.bytes();
        expirations.set(key("a"), None, &limits).unwrap();
        assert_eq!(expirations.bytes(), bytes);
        let times: Vec<_> = expirations.clone().into_times().collect();
        assert_eq!(times, [(key("a"), None), (key("b"), Some(6))]);
        assert_eq!(
            expirations.set(key("c"), None, &limits).unwrap_err().kind(),
            Code::WriteLimit
        );
    }
}
