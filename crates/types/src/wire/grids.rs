//! Changes of grids.

use crate::access::ClassPatterns;
use crate::catalog::Labels;

/// Creates, updates or removes a grid.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeGrid {
    /// The name of the grid.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The change; absent if the sender is newer than this build.
    #[prost(oneof = "GridChange", tags = "2, 3, 4")]
    pub change: Option<GridChange>,
}

/// The content of a [`ChangeGrid`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum GridChange {
    /// Creates the grid. If it exists with the same settings, nothing changes.
    #[prost(message, tag = "2")]
    Create(CreateGrid),
    /// Changes its settings. The replicas move afterwards.
    #[prost(message, tag = "3")]
    Update(UpdateGrid),
    /// Removes a grid whose classes have all been purged.
    #[prost(message, tag = "4")]
    Remove(RemoveGrid),
}

/// The settings of a new grid.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreateGrid {
    /// 1 to [`crate::limits::GRID_PARTITIONS_MAX`]. The number cannot change later.
    #[prost(uint32, tag = "1")]
    pub partitions: u32,
    /// An odd number up to [`crate::limits::GRID_REPLICAS_MAX`].
    #[prost(uint32, tag = "2")]
    pub replicas: u32,
    /// The labels that its hosts must have.
    #[prost(message, required, tag = "3")]
    pub selector: Labels,
    /// The classes that may be deployed to it.
    #[prost(message, required, tag = "4")]
    pub classes: ClassPatterns,
}

/// New settings of a grid. An absent one stays as it is.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UpdateGrid {
    /// See [`CreateGrid::replicas`].
    #[prost(uint32, optional, tag = "1")]
    pub replicas: Option<u32>,
    /// See [`CreateGrid::selector`].
    #[prost(message, optional, tag = "2")]
    pub selector: Option<Labels>,
    /// See [`CreateGrid::classes`]. They must include the classes that the grid has.
    #[prost(message, optional, tag = "3")]
    pub classes: Option<ClassPatterns>,
}

/// How a grid is removed.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RemoveGrid {
    /// Do not wait until its partitions have finished their atomic methods and delivered their
    /// messages to other grids. For partitions that are lost for good.
    #[prost(bool, tag = "1")]
    pub force: bool,
}
