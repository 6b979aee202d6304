//! Listings of calls: those that wait, and those whose outcomes are stored. They contain neither
//! arguments nor results.

use bytes::Bytes;

use super::calls::WaitingCaller;
use super::invocations::InvocationState;
use super::jobs::JobKind;
use crate::id::PartitionId;

/// Where the calls of a listing are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum CallListing {
    /// Messages and asynchronous calls that are accepted and not finished, ordered by delivery
    /// queue.
    Inbox = 0,
    /// Calls that run on an object or wait for it, in order of arrival.
    Mailbox = 1,
    /// Calls of an object whose outcomes are stored, ordered by invocation id.
    Outcomes = 2,
}

impl CallListing {
    /// The name in paths.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Inbox => "inbox",
            Self::Mailbox => "mailbox",
            Self::Outcomes => "outcomes",
        }
    }
}

/// Lists one page of the calls of an object, or of a class in one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListCalls {
    /// Which calls to list.
    #[prost(enumeration = "CallListing", tag = "1")]
    pub listing: i32,
    /// The name of the class.
    #[prost(string, tag = "2")]
    pub class: String,
    /// The id of the object. Only the inbox can be listed without one.
    #[prost(string, optional, tag = "3")]
    pub object: Option<String>,
    /// The partition, if there is no object.
    #[prost(message, required, tag = "4")]
    pub partition: PartitionId,
    /// Only calls after this [`ListedCall::position`]; empty for the first page.
    #[prost(bytes = "bytes", tag = "5")]
    pub after: Bytes,
    /// Maximum number of items.
    #[prost(uint32, tag = "6")]
    pub limit: u32,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "7")]
    pub revision: u64,
}

/// A page of calls.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CallPage {
    /// Ordered by position.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<ListedCall>,
    /// There are more after the last item.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// A call in a listing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListedCall {
    /// Its position in the listing. Only the host interprets it.
    #[prost(bytes = "bytes", tag = "1")]
    pub position: Bytes,
    /// The invocation id, or the id of a message.
    #[prost(string, tag = "2")]
    pub invocation: String,
    /// The called object; absent for a function.
    #[prost(string, optional, tag = "3")]
    pub object: Option<String>,
    /// Absent for a write, and for a stored outcome.
    #[prost(string, optional, tag = "4")]
    pub method: Option<String>,
    /// The authenticated client, if it is known apart from `invocation`; otherwise empty.
    #[prost(string, tag = "5")]
    pub caller: String,
    /// The sender of a message, or the caller of a nested call.
    #[prost(message, optional, tag = "6")]
    pub sender: Option<WaitingCaller>,
    /// Its state.
    #[prost(enumeration = "InvocationState", tag = "7")]
    pub state: i32,
    /// When it was sent, reached the mailbox, or got its outcome, in milliseconds since the Unix
    /// epoch.
    #[prost(uint64, optional, tag = "8")]
    pub since_ms: Option<u64>,
    /// When its outcome expires.
    #[prost(uint64, optional, tag = "9")]
    pub expires_ms: Option<u64>,
    /// The version of the object after the call.
    #[prost(uint64, optional, tag = "10")]
    pub version: Option<u64>,
    /// The name of the error code of a failed call, or of the last attempt of a pending one.
    #[prost(string, optional, tag = "11")]
    pub error_code: Option<String>,
    /// The failed attempts of a pending asynchronous call.
    #[prost(uint32, tag = "12")]
    pub attempts: u32,
    /// See [`super::Invocation::fingerprint`]. Empty except for asynchronous calls in the inbox.
    #[prost(bytes = "bytes", tag = "13")]
    pub fingerprint: Bytes,
    /// Set if a message in the inbox runs a task or a workflow.
    #[prost(enumeration = "JobKind", optional, tag = "14")]
    pub job: Option<i32>,
}

/// Deletes the messages and asynchronous calls that wait for a class in one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PurgeInbox {
    /// The receiving class. It need not be deployed.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The partition.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
}

/// The result of [`PurgeInbox`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct InboxPurged {
    /// The number of deleted messages and calls.
    #[prost(uint64, tag = "1")]
    pub count: u64,
}
