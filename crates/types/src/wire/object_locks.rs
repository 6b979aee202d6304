//! Durable turns: turns that lock their objects until they are finished, because they have called
//! others.

use super::WaitingCaller;
use crate::error::Problem;
use crate::id::PartitionId;

/// Lists turns that have locked objects of a class in one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListObjectLocks {
    /// The class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The partition. Ignored if `object` is set.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// Only objects after this id.
    #[prost(string, tag = "3")]
    pub after: String,
    /// Maximum number of items.
    #[prost(uint32, tag = "4")]
    pub limit: u32,
    /// Only the turn that has locked this object.
    #[prost(string, optional, tag = "5")]
    pub object: Option<String>,
}

/// A page of durable turns.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ObjectLockPage {
    /// Ordered by object.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<ObjectLockStatus>,
    /// There are more after the last item.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// A turn that has locked an object, and what its host knows about it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ObjectLockStatus {
    /// The object.
    #[prost(string, tag = "1")]
    pub object: String,
    /// The method that runs.
    #[prost(string, tag = "2")]
    pub method: String,
    /// The id of its call.
    #[prost(string, tag = "3")]
    pub invocation: String,
    /// The caller that the gateway authenticated; empty if credentials are not required.
    #[prost(string, tag = "4")]
    pub caller: String,
    /// The turn or function that waits for this call. Absent if none does.
    #[prost(message, optional, tag = "5")]
    pub calling: Option<WaitingCaller>,
    /// The turn runs for a message or an asynchronous call.
    #[prost(bool, tag = "6")]
    pub delivers_message: bool,
    /// The version of the class whose code runs.
    #[prost(uint64, tag = "7")]
    pub class_version: u64,
    /// When the object was locked, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "8")]
    pub begun_ms: u64,
    /// Runs on this host that did not finish the turn.
    #[prost(uint32, tag = "9")]
    pub failed_runs: u32,
    /// Why the last of them did not. Absent if there was none.
    #[prost(message, optional, tag = "10")]
    pub problem: Option<Problem>,
    /// What happens with the turn.
    #[prost(enumeration = "ObjectLockState", tag = "11")]
    pub state: i32,
    /// Absent in a listing of several turns.
    #[prost(message, optional, tag = "12")]
    pub effects: Option<TurnEffects>,
}

/// The known effects of a durable turn. Dead letters store this.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TurnEffects {
    /// In the order in which they began; at most [`crate::limits::LISTED_EFFECTS_MAX`].
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<TurnEffect>,
    /// The turn has had no other effects.
    #[prost(bool, tag = "2")]
    pub is_complete: bool,
}

/// A call or an HTTP request of a turn that may change something.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TurnEffect {
    /// `CLASS/OBJECT.METHOD`, `CLASS.FUNCTION`, or an HTTP method and a URL without its query.
    #[prost(string, tag = "1")]
    pub target: String,
    /// The invocation id of the call, or the `Idempotency-Key` of the request.
    #[prost(string, tag = "2")]
    pub id: String,
    /// What is known of its outcome.
    #[prost(enumeration = "EffectState", tag = "3")]
    pub state: i32,
}

/// What is known of the outcome of an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum EffectState {
    /// It may have taken effect, or may still do so.
    Unknown = 0,
    /// The call has returned, or the request got a response with a status of 2xx.
    Done = 1,
    /// The call has failed or was cancelled. The called object is unchanged, but effects of the
    /// called code may stand.
    Failed = 2,
}

impl EffectState {
    /// The name in JSON documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Done => "done",
            Self::Failed => "failed",
        }
    }
}

/// What happens with a durable turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ObjectLockState {
    /// It runs again soon.
    Waiting = 0,
    /// It is running.
    Running = 1,
    /// Each further run would fail alike. An operator must decide.
    Stuck = 2,
}

impl ObjectLockState {
    /// The name in JSON documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Stuck => "stuck",
        }
    }
}

/// An operator's decision about the turn that has locked an object.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ChangeObjectLock {
    /// The class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// What to do.
    #[prost(enumeration = "ObjectLockAction", tag = "3")]
    pub action: i32,
    /// The turn may make calls again whose outcomes the called objects no longer store.
    #[prost(bool, tag = "4")]
    pub repeats_calls: bool,
}

/// What an operator can do with a durable turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ObjectLockAction {
    /// Run it again now.
    Retry = 0,
    /// Continue it with the newest code of the class.
    RetryLatest = 1,
    /// Give it up: its call fails, and the object is free.
    Release = 2,
}
