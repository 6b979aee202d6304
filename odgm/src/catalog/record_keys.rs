//! The keys of the catalog's records. They follow the catalog's prefix in the state database (see
//! `storage/key_layout.rs`). They are on disks: assigned bytes never change.

use oprc_types::id::ClassId;
use oprc_types::version::ClusterVersion;

use crate::catalog::records::{CatalogItem, CatalogRecord, RecordChange, RecordWrite, VersionKey};

const COUNTERS: u8 = 1;
const NODE: u8 = 2;
const GRID: u8 = 3;
const CLASS: u8 = 4;
const VERSION: u8 = 5;
const FOUNDING: u8 = 6;
const API_KEY: u8 = 7;
/// `Feature::PurgedNames`.
const PURGED_NAME: u8 = 8;

/// Names one record. A class sorts before its versions, so that it is loaded first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CatalogKey {
    Counters,
    Node(u64),
    Grid(String),
    Class(String),
    Version { class: ClassId, version: u64 },
    Founding,
    ApiKey(String),
    PurgedName(String),
}

/// One write to the catalog's records.
#[allow(
    clippy::large_enum_variant,
    reason = "few, short-lived, and almost all of them puts"
)]
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum CatalogWrite {
    Put(CatalogItem),
    Delete(CatalogKey),
}

impl CatalogWrite {
    /// Its form in a log entry. `None` for the deletion of a record that is never deleted.
    pub(super) fn into_record(self) -> Option<RecordWrite> {
        let change = match self {
            Self::Put(item) => RecordChange::Put(Box::new(CatalogRecord { item: Some(item) })),
            Self::Delete(
                CatalogKey::Counters
                | CatalogKey::Founding
                | CatalogKey::Node(_)
                | CatalogKey::PurgedName(_),
            ) => {
                return None;
            }
            Self::Delete(CatalogKey::Grid(name)) => RecordChange::DeleteGrid(name),
            Self::Delete(CatalogKey::Class(name)) => RecordChange::DeleteClass(name),
            Self::Delete(CatalogKey::ApiKey(name)) => RecordChange::DeleteApiKey(name),
            Self::Delete(CatalogKey::Version { class, version }) => {
                RecordChange::DeleteVersion(VersionKey { class, version })
            }
        };
        Some(RecordWrite {
            change: Some(change),
        })
    }

    /// The write in a log entry. `None` if this build does not know it.
    pub(super) fn from_record(write: RecordWrite) -> Option<Self> {
        Some(Self::Delete(match write.change? {
            RecordChange::Put(record) => return record.item.map(Self::Put),
            RecordChange::DeleteGrid(name) => CatalogKey::Grid(name),
            RecordChange::DeleteClass(name) => CatalogKey::Class(name),
            RecordChange::DeleteApiKey(name) => CatalogKey::ApiKey(name),
            RecordChange::DeleteVersion(VersionKey { class, version }) => {
                CatalogKey::Version { class, version }
            }
        }))
    }

    /// The cluster version that the write makes or leaves active, if it is about that.
    pub(crate) fn version(&self) -> Option<ClusterVersion> {
        match self {
            Self::Put(CatalogItem::Founding(founding)) => {
                Some(ClusterVersion(founding.cluster_version))
            }
            _ => None,
        }
    }

    /// The class whose record or current version the write may change. A deleted version is an old
    /// one, unless the class is deleted too.
    pub(crate) fn class(&self) -> Option<&String> {
        match self {
            Self::Put(CatalogItem::Class(record)) => Some(&record.name),
            Self::Put(CatalogItem::Version(class)) => Some(&class.name),
            Self::Delete(CatalogKey::Class(name)) => Some(name),
            _ => None,
        }
    }
}

impl CatalogKey {
    /// The key of a record.
    pub(crate) fn of(item: &CatalogItem) -> Self {
        match item {
            CatalogItem::Counters(_) => Self::Counters,
            CatalogItem::Node(node) => Self::Node(node.id),
            CatalogItem::Grid(grid) => Self::Grid(grid.name.clone()),
            CatalogItem::Class(class) => Self::Class(class.name.clone()),
            CatalogItem::Version(class) => Self::Version {
                class: class.id,
                version: class.version,
            },
            CatalogItem::Founding(_) => Self::Founding,
            CatalogItem::Key(key) => Self::ApiKey(key.name.clone()),
            CatalogItem::PurgedName(purged) => Self::PurgedName(purged.name.clone()),
        }
    }

    /// Encodes the key: its kind, followed by its name or numbers.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Counters => vec![COUNTERS],
            Self::Founding => vec![FOUNDING],
            Self::Node(id) => [&[NODE], id.to_be_bytes().as_slice()].concat(),
            Self::Grid(name) => [&[GRID], name.as_bytes()].concat(),
            Self::ApiKey(name) => [&[API_KEY], name.as_bytes()].concat(),
            Self::PurgedName(name) => [&[PURGED_NAME], name.as_bytes()].concat(),
            Self::Class(name) => [&[CLASS], name.as_bytes()].concat(),
            Self::Version { class, version } => [
                &[VERSION],
                class.0.to_be_bytes().as_slice(),
                &version.to_be_bytes(),
            ]
            .concat(),
        }
    }
}
