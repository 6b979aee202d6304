//! Names a field that grows towards the size limit of a value, long before writes to it fail.

use oprc_types::id::ClassId;
use oprc_types::limits::{FIELD_VALUE_BYTES_MAX, KIB};

use super::handle::Partition;
use crate::error::OdgmError;
use crate::objects::CommittedState as _;
use crate::records::Commit;

/// A field that grows beyond this size is reported. One that is written only once, such as a
/// picture, is not.
const LARGE_BYTES: usize = FIELD_VALUE_BYTES_MAX / 2;

impl Partition {
    /// Notes the large fields that a commit makes larger. Logs those that become large, and the
    /// first one of a class since this host's start.
    pub(super) fn note_large_fields(&self, commit: &Commit) -> Result<(), OdgmError> {
        let Commit { class, object, .. } = commit;
        for write in &commit.writes {
            let bytes = write.value.as_deref().map_or(0, <[u8]>::len);
            if bytes <= LARGE_BYTES {
                continue;
            }
            let before = self.field_bytes(*class, object, &write.key)?;
            let Some(before) = before.filter(|before| *before < bytes) else {
                continue;
            };

            let field = (object.clone(), write.key.clone());
            let earlier = self.large_fields.lock().insert(*class, field);
            if (earlier.is_none() || before <= LARGE_BYTES)
                && let Some(warning) = self.describe_large_field(*class, object, &write.key, bytes)
            {
                tracing::warn!("{warning}");
            }
        }
        Ok(())
    }

    /// For each class, a sentence about its noted field, if that is still large.
    pub(crate) fn large_field_warnings(&self) -> Vec<(ClassId, String)> {
        let noted = self.large_fields.lock().clone();
        let warning = |(class, (object, key)): (ClassId, (String, String))| {
            let bytes = self.field_bytes(class, &object, &key).ok().flatten();
            let bytes = bytes.filter(|bytes| *bytes > LARGE_BYTES)?;
            Some((
                class,
                self.describe_large_field(class, &object, &key, bytes)?,
            ))
        };
        noted.into_iter().filter_map(warning).collect()
    }

    fn field_bytes(
        &self,
        class: ClassId,
        object: &str,
        key: &str,
    ) -> Result<Option<usize>, OdgmError> {
        let state = self.state();
        let Some(head) = state.head(class, object)? else {
            return Ok(None);
        };
        let length = |value: Option<&[u8]>| value.map(<[u8]>::len);
        state.read_field(class, object, head.field_generation, key, length)
    }

    /// `None` if the class was deleted.
    fn describe_large_field(
        &self,
        class: ClassId,
        object: &str,
        key: &str,
        bytes: usize,
    ) -> Option<String> {
        let class = self.log.catalog.name_of(class)?;
        Some(format!(
            "the field {key:?} of {class}/{object} has grown to {} KiB, and writes fail beyond {} \
             KiB: keep what grows in a FieldList or FieldMap",
            bytes / KIB,
            FIELD_VALUE_BYTES_MAX / KIB
        ))
    }
}
