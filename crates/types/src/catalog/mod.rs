//! The catalog: nodes, grids with their partitions, and classes.
//!
//! The catalog's Raft group in `odgm` decides about changes; all hosts and gateways hold a copy.
//! The types are sent and stored as protobuf, so their tags never change.

mod canary;
mod class;
mod class_access;
mod class_config;
mod class_list;
mod class_team;
mod class_use;
mod declarations;
mod deployment_limits;
mod external;
mod field_rule;
mod given_up_fields;
mod http_settings;
mod kept_settings;
mod labels;
mod manifest_exports;
mod method_names;
mod partition_groups;
mod public_methods;
mod receivers;
mod redundancy;
mod serving_hosts;
mod settings;
mod state_constraints;
mod state_schema;
mod state_shape;
mod suspension;
mod view;
mod view_encoding;

pub use canary::{CANARY_PERCENT_MAX, CallTarget};
pub use class::{Canary, Class, Method, Param, StandbyIndex};
pub use class_access::{ClassAccess, ClassUse};
pub use class_config::{
    ConfigEntry, ConfigValue, EncryptedSecret, check_new_values, check_total, merge_config,
};
pub use class_list::{ClassChanges, ClassList};
pub use declarations::{ClassDeclaration, Declarations};
pub use deployment_limits::MissingScope;
pub use external::EMPTY_COMPONENT;
pub use field_rule::{Collation, FieldRule};
pub use given_up_fields::GivenUpFields;
pub use http_settings::{AssetSettings, HttpSettings};
pub use labels::Labels;
pub use redundancy::Redundancy;
pub use settings::{
    ClassLimits, ClassSettings, Colocation, ExportChoice, FunctionList, Index, InstancePolicy,
    ManifestLists, McpObject, McpTools, MethodKind, MissedRuns, OwnGrid, PublicOptions, Schedule,
    SocketMethods, StuckTurnPolicy, Trigger, TriggerEvent,
};
pub(crate) use state_schema::{Schema as StateSchema, Types as StoredTypes};
pub use state_shape::{
    IMPORT_FIELD, STATE_VERSION_FIELD, StateShape, UPGRADE_METHOD, stored_state_version,
};
pub use suspension::HTTP_HANDLER_METHOD;
pub use view::{
    BackupTimes, CATALOG_GROUP, CATALOG_PARTITION, CatalogView, DEFAULT_GRID, Founding, Grid,
    HostStart, Node, NodeState, PartitionInfo, Suspension,
};
