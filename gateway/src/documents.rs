//! The JSON documents of the REST API. The command line reads responses into these types, so that
//! it cannot disagree with the gateway about a member. Each type is defined beside the handler that
//! fills it.

pub use crate::admin::api_keys::{CreateKeyRequest, KeyDocument, LimitsDocument, TokenDocument};
pub use crate::admin::audit_log::AuditRecordDocument;
pub use crate::admin::classes::activity::{
    ActivityDocument, ClassActivityDocument, FailingMethodDocument,
};
pub use crate::admin::classes::config::{SecretDocument, ValueDocument};
pub use crate::admin::classes::documents::{
    CanaryDocument, ClassDocument, ClassSummary, McpDocument, MethodDocument, OnlyAs,
    ParamDocument, ReachDocument, ScheduleDocument, SuspensionDocument,
};
pub use crate::admin::classes::exposure::{Audience, EntryPoints, ExposureDocument};
pub use crate::admin::classes::indexes::{IndexDocument, IndexState};
pub use crate::admin::classes::statistics::{
    CallSummary, IntervalDocument, MethodStatisticsDocument, StatisticsDocument, StorageDocument,
};
pub use crate::admin::cluster::backup::{BackupDocument, GroupStateDocument, RestorePointDocument};
pub use crate::admin::cluster::finalize::FinalizedDocument;
pub use crate::admin::cluster::grids::{CreateGridRequest, GridDocument, UpdateGridRequest};
pub use crate::admin::cluster::hosts::HostStateDocument;
pub use crate::admin::cluster::resize::BegunSplitDocument;
pub use crate::admin::cluster::status::{
    ClusterDocument, GroupDocument, GroupStatusDocument, HostCounters, HostDocument, HostState,
    PartitionDocument, ReplicaDocument,
};
pub use crate::admin::cluster::verify::{
    BegunVerification, BegunVerificationsDocument, VerificationDocument,
};
pub use crate::admin::cluster::workers::WorkerDocument;
pub use crate::admin::deploy::preview::{DeploymentPreview, ProjectPlan, SettingChange};
pub use crate::admin::deploy::result::{DeployResult, ProjectResult};
pub use crate::admin::deploy::status::DeploymentDocument;
pub use crate::admin::work::documents::{
    PartyDocument, PayloadDocument, SignalDocument, StepDocument, TurnEffectDocument,
    TurnEffectsDocument, WorkCount, WorkDocument, WorkProblemDocument,
};
pub use crate::http::page::Listing;
pub use crate::limits::ConsumerDocument;
pub use crate::logs::line::LogLineDocument;
pub use crate::logs::recent::LogLineList;
pub use crate::operations::async_calls::{InvocationDocument, ResultDocument};
pub use crate::operations::bulk_write::BulkWriteResult;
pub use crate::operations::export::{ExportListing, ExportRequest};
pub use crate::operations::fields::{FieldDocument, FieldListing};
pub use crate::operations::listing::ObjectSummary;
pub use crate::operations::object_json::{FieldValue, ObjectDocument};
pub use crate::operations::query::ObjectCount;
pub use crate::operations::walk::{WalkRequest, WalkStep};
