//! The JSON documents of the REST API. The command line reads responses into these types, so that
//! it cannot disagree with the gateway about a member. Each type is defined beside the handler that
//! fills it.

pub use crate::admin::api_keys::{CreateKeyRequest, KeyDocument, LimitsDocument, TokenDocument};
pub use crate::admin::audit_log::AuditRecordDocument;
pub use crate::admin::classes::config::{SecretDocument, ValueDocument};
pub use crate::admin::classes::documents::{
    CanaryDocument, ClassDocument, ClassSummary, McpDocument, MethodDocument, ParamDocument,
    ReachDocument, ScheduleDocument, SuspensionDocument,
};
pub use crate::admin::classes::exposure::{Audience, EntryPoints, ExposureDocument};
pub use crate::admin::classes::indexes::{IndexDocument, IndexState};
pub use crate::admin::classes::statistics::{
    CallSummary, IntervalDocument, MethodStatisticsDocument, StatisticsDocument, StorageDocument,
};
pub use crate::admin::cluster::backup::{BackupDocument, LogStateDocument, RestorePointDocument};
pub use crate::admin::cluster::grids::{CreateGridRequest, GridDocument, UpdateGridRequest};
pub use crate::admin::cluster::hosts::NodeStateDocument;
pub use crate::admin::cluster::resize::BegunSplitDocument;
pub use crate::admin::cluster::status::{
    ClusterDocument, GroupDocument, HostState, LogDocument, NodeCounters, NodeDocument,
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
pub use crate::logs::line::LogLineDocument;
pub use crate::logs::recent::LogLineList;
pub use crate::rest::calls::asynchronous::{InvocationDocument, ResultDocument};
pub use crate::rest::objects::count::ObjectCount;
pub use crate::rest::objects::fields::{FieldDocument, FieldListing};
pub use crate::rest::objects::json::{FieldValue, ObjectDocument};
pub use crate::rest::objects::listing::ObjectSummary;
