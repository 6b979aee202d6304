//! Asynchronous calls: accepted now, run later, read by their id.

use bytes::Bytes;

use super::{Invoke, Invoked};
use crate::error::Problem;

/// Accepts an asynchronous call.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Submit {
    /// The call. `readonly`, `keyed` and `consistency` are ignored; its outcome is stored like that
    /// of a call with a client's key. For a function, the id determines the partition that stores
    /// the call.
    #[prost(message, required, tag = "1")]
    pub invoke: Invoke,
}

/// Reads the state of an asynchronous call.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadInvocation {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object; absent for a function.
    #[prost(string, optional, tag = "2")]
    pub object: Option<String>,
    /// The id of the call.
    #[prost(string, tag = "3")]
    pub invocation: String,
    /// See [`Invocation::fingerprint`].
    #[prost(bytes = "bytes", tag = "4")]
    pub fingerprint: Bytes,
    /// How long to wait for the call to complete; 0 to answer at once.
    #[prost(uint64, tag = "5")]
    pub wait_ms: u64,
    /// See [`Invoke::revision`].
    #[prost(uint64, tag = "6")]
    pub revision: u64,
    /// Cancel the call first, unless it has an outcome.
    #[prost(bool, tag = "7")]
    pub cancel: bool,
    /// The end user or visitor who cancels, for `authorize`. Absent for other callers.
    #[prost(message, optional, tag = "8")]
    pub end_user: Option<EndUser>,
}

/// A caller whose request needs the consent of `authorize`. The members are those of [`Invoke`].
#[derive(Clone, PartialEq, prost::Message)]
#[allow(missing_docs, reason = "each is that member of `Invoke`")]
pub struct EndUser {
    #[prost(string, tag = "1")]
    pub caller: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub claims: Bytes,
    #[prost(enumeration = "super::Admission", tag = "3")]
    pub admission: i32,
}

/// The state of an asynchronous call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum InvocationState {
    /// It waits for its turn or for the next attempt.
    Pending = 0,
    /// It is running.
    Running = 1,
    /// It has a result.
    Done = 2,
    /// It failed and is not retried.
    Failed = 3,
    /// Its workflow has a problem, and continues when an operator retries it.
    Paused = 4,
}

impl InvocationState {
    /// The name in JSON documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Paused => "paused",
        }
    }
}

/// The state and result of an asynchronous call.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Invocation {
    /// Its state.
    #[prost(enumeration = "InvocationState", tag = "1")]
    pub state: i32,
    /// The first [`FINGERPRINT_BYTES`] of the call's hash, which distinguishes it from another call
    /// with the same id.
    #[prost(bytes = "bytes", tag = "2")]
    pub fingerprint: Bytes,
    /// The result. Absent if the call has none yet; also if the result was too large to be stored,
    /// which `problem` then says.
    #[prost(message, optional, tag = "3")]
    pub invoked: Option<Invoked>,
    /// The error. For a pending or paused call, that of the last attempt.
    #[prost(message, optional, tag = "4")]
    pub problem: Option<Problem>,
    /// For a pending or paused call or a dead letter, the number of failed attempts; 0 otherwise.
    #[prost(uint32, tag = "5")]
    pub attempts: u32,
    /// For [`Submit`]: the call had been accepted before.
    #[prost(bool, tag = "6")]
    pub replayed: bool,
    /// The id of the workflow that the call runs, until that ends or is a dead letter.
    #[prost(string, optional, tag = "7")]
    pub workflow: Option<String>,
    /// When the attempt after a failed one is due, in milliseconds since the Unix epoch.
    #[prost(uint64, optional, tag = "8")]
    pub next_attempt_ms: Option<u64>,
}

/// Length of [`Invocation::fingerprint`].
pub const FINGERPRINT_BYTES: usize = 8;
