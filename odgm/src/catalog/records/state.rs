//! The records of the catalog's state.

use oprc_types::access::ApiKey;
use oprc_types::catalog::{Class, ConfigEntry, Founding, Grid, Node};
use oprc_types::id::ClassId;

/// One stored record of the catalog's state.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CatalogRecord {
    #[prost(oneof = "CatalogItem", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    pub(crate) item: Option<CatalogItem>,
}

/// The content of a [`CatalogRecord`].
#[allow(
    clippy::large_enum_variant,
    reason = "few at a time, and moved rather than kept"
)]
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum CatalogItem {
    #[prost(message, tag = "1")]
    Counters(Counters),
    #[prost(message, tag = "2")]
    Node(Node),
    #[prost(message, tag = "3")]
    Grid(Grid),
    #[prost(message, tag = "4")]
    Class(ClassRecord),
    /// One deployment of a class.
    #[prost(message, tag = "5")]
    Version(Class),
    #[prost(message, tag = "6")]
    Founding(Founding),
    #[prost(message, tag = "7")]
    Key(ApiKey),
    /// Needs `Feature::PurgedNames`.
    #[prost(message, tag = "8")]
    PurgedName(PurgedName),
}

/// A name that a purged class has had. The record stays when another class gets the name, because
/// a timer can wait for any time. Needs `Feature::PurgedNames`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct PurgedName {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
}

/// The catalog's revision, and the next free numbers. No number is used twice.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Counters {
    /// The log index of the last change.
    #[prost(uint64, tag = "1")]
    pub(crate) revision: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) next_class: u64,
    /// For partitions and Raft groups alike.
    #[prost(uint64, tag = "3")]
    pub(crate) next_number: u64,
}

/// A class's name and number. Its deployments are separate records ([`CatalogItem::Version`]).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ClassRecord {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(message, required, tag = "2")]
    pub(crate) id: ClassId,
    /// The current deployment.
    #[prost(uint64, tag = "3")]
    pub(crate) version: u64,
    /// The class is removed. Its objects remain, and a new deployment restores the class.
    #[prost(bool, tag = "4")]
    pub(crate) removed: bool,
    /// The values and secrets that were set without a deployment, ordered by name.
    #[prost(message, repeated, tag = "5")]
    pub(crate) config: Vec<ConfigEntry>,
    /// The objects do not change.
    #[prost(bool, tag = "6")]
    pub(crate) read_only: bool,
    /// The methods and functions that do not run, sorted.
    #[prost(string, repeated, tag = "7")]
    pub(crate) quarantined: Vec<String>,
    /// Absent until a command has changed the code of the class.
    #[prost(message, optional, tag = "8")]
    pub(crate) last_changes: Option<LastChanges>,
    /// The revision of the last change of `config`, until a deployment that began after the change
    /// takes effect; otherwise 0. Index rows from an earlier dry run of a state migration may
    /// depend on other values. `Feature::IndexRules`.
    #[prost(uint64, tag = "9")]
    pub(crate) untried_config_revision: u64,
}

/// The last changes of a class, which a slow deployment must not overwrite.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct LastChanges {
    /// The revision of the last deployment.
    #[prost(uint64, tag = "1")]
    pub(crate) deployment_revision: u64,
    /// The latest start of a committed deployment, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "2")]
    pub(crate) deployment_start_ms: u64,
    /// The revision of the last rollback, promotion or removal.
    #[prost(uint64, tag = "3")]
    pub(crate) other_revision: u64,
    /// The last of all these changes was a rollback. Needs `Feature::LastRollback`.
    #[prost(bool, tag = "4")]
    pub(crate) is_rollback: bool,
}
