//! The classes of a partition that a purge may have to delete, in memory.
//!
//! The revision record of a purged class remains for ever, because it rejects late commits. So the stored records are read only
//! once for each replica generation.

use std::collections::BTreeSet;

use crate::storage::key_layout::KeySpace;

/// Entries change this before their batch is written. It may have a class too many, whose purge is then repeated.
#[derive(Default)]
pub(crate) struct UnpurgedClasses {
    pub(crate) classes: BTreeSet<u64>,
    /// The generation whose stored classes were added.
    pub(crate) loaded: Option<KeySpace>,
}
