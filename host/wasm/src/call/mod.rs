//! What the host passes to a call: its context, and its access to the grid.

mod context;
mod jobs;
mod messages;
mod object_access;

pub(crate) use context::WORKFLOW_REPLAY_FACTOR;
pub use context::{Authorization, CallContext, ClassRevision, call_deadline};
pub(crate) use jobs::TurnOver;
pub use jobs::{TaskContext, Wait, WorkflowSteps};
pub use messages::{Callee, GuestMessage, Purpose, ReplyTo};
pub(crate) use object_access::NoAccess;
pub use object_access::{
    BucketWrite, CallOutcome, EffectPermission, InstanceLease, InstanceReuse, KeyBasis,
    ObjectAccess, ObjectRead, OutgoingContext, OutputGateCheck, PageRange, RequestEffect,
};
