//! Parses the keys of the state database. `key_layout.rs` describes and builds them.

use super::key_encoding::{take_byte, take_number, take_text};
use super::key_layout::{
    APPLIED_STATE, AUDIT_LOG, CATALOG, CLASS_REVISION, CLASS_USAGE, CLOCK, EVENT, EVENT_LOG,
    EXPIRING_RECORDS, GROUP_RECORDS, INDEX_ROW, INDEXES, INSTALLED_SNAPSHOT, KeySpace,
    LOG_PARTITIONS, MESSAGES_FIRST, MESSAGES_LAST, OBJECT_FIELD, OBJECT_HEAD, OBJECT_LOCK, ORPHAN,
    OUTCOME_EXPIRY, QUARANTINE, RETENTION, STORED_OUTCOME, TURN_INPUTS, VERIFICATION,
};

/// The part of a state key after its [`KeySpace`], parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StateKey {
    AppliedState,
    ClassRevision {
        class: u64,
    },
    Orphan {
        class: u64,
        object: String,
        field_generation: u64,
    },
    Retention,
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
    EventLogBounds,
    Catalog {
        name: Vec<u8>,
    },
    Message {
        suffix: Vec<u8>,
    },
    ObjectLock {
        class: u64,
        object: String,
    },
    TurnInputs {
        class: u64,
        object: String,
        number: u64,
    },
    ClassUsage {
        class: u64,
    },
    Verification,
    Quarantine,
    InstalledSnapshot,
    AuditLogBounds,
    AuditRecord {
        number: u64,
    },
    LogPartitions,
    Indexes {
        class: u64,
    },
    IndexRow {
        class: u64,
        index: u64,
        values: Vec<u8>,
    },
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
    /// `None` if this build never writes such a key.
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
            GROUP_RECORDS | EXPIRING_RECORDS => Self::parse_group_record(rest)?,
            class => Self::parse_object_record(class, rest)?,
        };
        rest.is_empty().then_some(parsed)
    }

    fn parse_group_record(rest: &mut &[u8]) -> Option<Self> {
        Some(match take_byte(rest)? {
            APPLIED_STATE => Self::AppliedState,
            CLASS_REVISION => Self::ClassRevision {
                class: take_number(rest)?,
            },
            ORPHAN => Self::Orphan {
                class: take_number(rest)?,
                object: take_text(rest)?,
                field_generation: take_number(rest)?,
            },
            RETENTION => Self::Retention,
            STORED_OUTCOME => Self::StoredOutcome {
                class: take_number(rest)?,
                object: take_text(rest)?,
                invocation: take_rest(rest)?,
            },
            OUTCOME_EXPIRY => Self::OutcomeExpiry {
                at_ms: take_number(rest)?,
                class: take_number(rest)?,
            },
            EVENT => Self::Event {
                seq: take_number(rest)?,
            },
            EVENT_LOG => Self::EventLogBounds,
            CATALOG => Self::Catalog {
                name: std::mem::take(rest).to_vec(),
            },
            OBJECT_LOCK => Self::ObjectLock {
                class: take_number(rest)?,
                object: take_text(rest)?,
            },
            TURN_INPUTS => Self::TurnInputs {
                class: take_number(rest)?,
                object: take_text(rest)?,
                number: take_number(rest)?,
            },
            CLASS_USAGE => Self::ClassUsage {
                class: take_number(rest)?,
            },
            VERIFICATION => Self::Verification,
            QUARANTINE => Self::Quarantine,
            INSTALLED_SNAPSHOT => Self::InstalledSnapshot,
            AUDIT_LOG if rest.is_empty() => Self::AuditLogBounds,
            AUDIT_LOG => Self::AuditRecord {
                number: take_number(rest)?,
            },
            LOG_PARTITIONS => Self::LogPartitions,
            INDEXES => Self::Indexes {
                class: take_number(rest)?,
            },
            INDEX_ROW => Self::IndexRow {
                class: take_number(rest)?,
                index: take_number(rest)?,
                values: std::mem::take(rest).to_vec(),
            },
            kind @ (CLOCK | MESSAGES_FIRST..=MESSAGES_LAST) => Self::Message {
                suffix: [std::slice::from_ref(&kind), std::mem::take(rest)].concat(),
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
