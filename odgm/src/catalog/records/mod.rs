//! The commands to the catalog, and what its log and its state contain. The tags of fields never
//! change.

mod audit;
mod commands;
mod entry;
mod state;

pub(crate) use self::audit::*;
#[cfg(test)]
pub(crate) use self::commands::DeployRecord;
pub(crate) use self::commands::*;
pub(crate) use self::commands::{
    CatalogChange, CatalogCommand, NodeStateChange, PromoteRecord, RemoveRecord, RollbackRecord,
    SplitGroupCommand,
};
pub(crate) use self::entry::{CatalogEntry, RecordChange, RecordWrite, VersionKey};
pub(crate) use self::state::CatalogRecord;
pub(crate) use self::state::*;
