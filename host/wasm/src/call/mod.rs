//! What the host passes to a call: its context, and its access to the grid.

mod context;
mod object_access;

pub use context::{CallContext, ClassRevision, call_deadline};
pub(crate) use object_access::NoAccess;
pub use object_access::{
    BucketWrite, CallOutcome, Callee, EffectPermission, GuestMessage, InstanceLease, InstanceReuse,
    KeyRange, ObjectAccess, ObjectRead, OutgoingContext, OutputGateCheck, RequestEffect,
};
