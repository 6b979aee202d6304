//! Parses the keys of the state database. `key_layout.rs` describes and builds them.

use oprc_types::id::ClassId;

use super::key_encoding::{take_byte, take_number, take_text};
use super::key_layout::{
    CATALOG, EVENT, EXPIRING_RECORDS, INSTALLED_SNAPSHOT, KeySpace, OBJECT_FIELD, OBJECT_HEAD,
    OBJECT_LOCK, ORPHAN, OUTCOME_EXPIRY, OWN_RECORDS, QUARANTINE, STORED_OUTCOME, StateId,
};

/// The part of a state key after its [`KeySpace`], parsed. Has only the kinds that a scan must
/// recognize.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StateKey {
    Orphan {
        class: ClassId,
        object: String,
        field_generation: u64,
    },
    StoredOutcome {
        class: ClassId,
        object: String,
        invocation: String,
    },
    OutcomeExpiry {
        at_ms: u64,
        class: ClassId,
    },
    Event {
        seq: u64,
    },
    Catalog {
        name: Vec<u8>,
    },
    ObjectLock {
        class: ClassId,
        object: String,
    },
    Quarantine,
    InstalledSnapshot,
    Head {
        class: ClassId,
        object: String,
    },
    Field {
        class: ClassId,
        object: String,
        field_generation: u64,
        name: String,
    },
}

impl StateKey {
    /// `None` if the key is damaged, or of another kind.
    pub(crate) fn parse(mut key: &[u8]) -> Option<(KeySpace, StateKey)> {
        let space = KeySpace {
            owner: StateId(take_number(&mut key)?),
            generation: take_number(&mut key)?,
        };
        Some((space, Self::parse_record(key)?))
    }

    /// Parses a key without its [`KeySpace`].
    pub(crate) fn parse_record(mut key: &[u8]) -> Option<StateKey> {
        let rest = &mut key;
        let parsed = match ClassId(take_number(rest)?) {
            OWN_RECORDS => Self::parse_own_record(rest)?,
            EXPIRING_RECORDS => Self::parse_expiring_record(rest)?,
            class => Self::parse_object_record(class, rest)?,
        };
        rest.is_empty().then_some(parsed)
    }

    fn parse_own_record(rest: &mut &[u8]) -> Option<Self> {
        Some(match take_byte(rest)? {
            ORPHAN => Self::Orphan {
                class: ClassId(take_number(rest)?),
                object: take_text(rest)?,
                field_generation: take_number(rest)?,
            },
            OUTCOME_EXPIRY => Self::OutcomeExpiry {
                at_ms: take_number(rest)?,
                class: ClassId(take_number(rest)?),
            },
            CATALOG => Self::Catalog {
                name: std::mem::take(rest).to_vec(),
            },
            OBJECT_LOCK => Self::ObjectLock {
                class: ClassId(take_number(rest)?),
                object: take_text(rest)?,
            },
            QUARANTINE => Self::Quarantine,
            INSTALLED_SNAPSHOT => Self::InstalledSnapshot,
            _ => return None,
        })
    }

    fn parse_expiring_record(rest: &mut &[u8]) -> Option<Self> {
        Some(match take_byte(rest)? {
            STORED_OUTCOME => Self::StoredOutcome {
                class: ClassId(take_number(rest)?),
                object: take_text(rest)?,
                invocation: take_rest(rest)?,
            },
            EVENT => Self::Event {
                seq: take_number(rest)?,
            },
            _ => return None,
        })
    }

    fn parse_object_record(class: ClassId, rest: &mut &[u8]) -> Option<Self> {
        let object = take_text(rest)?;
        Some(match take_byte(rest)? {
            OBJECT_HEAD => Self::Head { class, object },
            OBJECT_FIELD => Self::Field {
                class,
                object,
                field_generation: take_number(rest)?,
                name: take_rest(rest)?,
            },
            _ => return None,
        })
    }
}

/// Removes the rest of a key, which is text.
fn take_rest(key: &mut &[u8]) -> Option<String> {
    String::from_utf8(std::mem::take(key).to_vec()).ok()
}
