//! Parses the keys of the state database. `key_layout.rs` describes and builds them.

use super::key_encoding::{take_byte, take_number, take_text};
use super::key_layout::{
    CATALOG, EVENT, EXPIRING_RECORDS, GROUP_RECORDS, INSTALLED_SNAPSHOT, KeySpace, OBJECT_FIELD,
    OBJECT_HEAD, OBJECT_LOCK, ORPHAN, OUTCOME_EXPIRY, QUARANTINE, STORED_OUTCOME,
};

/// The part of a state key after its [`KeySpace`], parsed. Has only the kinds that a scan must recognize.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StateKey {
    Orphan {
        class: u64,
        object: String,
        field_generation: u64,
    },
    StoredOutcome {
        class: u64,
        object: String,
        invocation: String,
    },
    OutcomeExpiry {
        at_ms: u64,
        class: u64,
    },
    Event {
        seq: u64,
    },
    Catalog {
        name: Vec<u8>,
    },
    ObjectLock {
        class: u64,
        object: String,
    },
    Quarantine,
    InstalledSnapshot,
    Head {
        class: u64,
        object: String,
    },
    Field {
        class: u64,
        object: String,
        field_generation: u64,
        name: String,
    },
}

impl StateKey {
    /// `None` if the key is damaged, or of another kind.
    pub(crate) fn parse(mut key: &[u8]) -> Option<(KeySpace, StateKey)> {
        let space = KeySpace {
            group: take_number(&mut key)?,
            generation: take_number(&mut key)?,
        };
        Some((space, Self::parse_record(key)?))
    }

    /// Parses a key without its [`KeySpace`].
    pub(crate) fn parse_record(mut key: &[u8]) -> Option<StateKey> {
        let rest = &mut key;
        let parsed = match take_number(rest)? {
            GROUP_RECORDS => Self::parse_group_record(rest)?,
            EXPIRING_RECORDS => Self::parse_expiring_record(rest)?,
            class => Self::parse_object_record(class, rest)?,
        };
        rest.is_empty().then_some(parsed)
    }

    fn parse_group_record(rest: &mut &[u8]) -> Option<Self> {
        Some(match take_byte(rest)? {
            ORPHAN => Self::Orphan {
                class: take_number(rest)?,
                object: take_text(rest)?,
                field_generation: take_number(rest)?,
            },
            OUTCOME_EXPIRY => Self::OutcomeExpiry {
                at_ms: take_number(rest)?,
                class: take_number(rest)?,
            },
            CATALOG => Self::Catalog {
                name: std::mem::take(rest).to_vec(),
            },
            OBJECT_LOCK => Self::ObjectLock {
                class: take_number(rest)?,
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
                class: take_number(rest)?,
                object: take_text(rest)?,
                invocation: take_rest(rest)?,
            },
            EVENT => Self::Event {
                seq: take_number(rest)?,
            },
            _ => return None,
        })
    }

    fn parse_object_record(class: u64, rest: &mut &[u8]) -> Option<Self> {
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
