//! The envelope of requests and replies.

use super::operations::{Answer, Op};
use super::trace::Trace;
use crate::error::Problem;

/// The detail of the problem with which a host answers an operation of a newer version. Never
/// changes: callers compare it.
pub const UNKNOWN_OPERATION: &str = "this host does not know the requested operation";

/// The envelope of a request.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Request {
    /// The active [`crate::version::ClusterVersion`] as the caller knows it, which decides what the
    /// operation means.
    #[prost(uint32, tag = "1")]
    pub version: u32,
    /// Chosen by the caller and repeated in the reply.
    #[prost(uint64, tag = "2")]
    pub correlation: u64,
    /// The caller's inbox on the mesh.
    #[prost(fixed64, tag = "3")]
    pub reply_to: u64,
    /// Time until the caller's deadline.
    #[prost(uint64, tag = "4")]
    pub timeout_ms: u64,
    /// Cancels the request with this correlation, unless it has taken effect. Then there is no
    /// `op`.
    #[prost(bool, tag = "5")]
    pub cancelled: bool,
    /// The trace that the request belongs to; absent if it is not recorded.
    #[prost(message, optional, tag = "6")]
    pub trace: Option<Trace>,
    /// The host to which the receiver forwards the operation, because the caller has no link to it;
    /// 0 if the receiver runs it.
    #[prost(uint64, tag = "7")]
    pub forward_to: u64,
    /// The newest version that the caller supports.
    #[prost(uint32, tag = "8")]
    pub newest_version: u32,
    /// The operation.
    #[prost(
        oneof = "Op",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 30, 31, 44, 45, 50, 51, 70, 72, 74, 79, 80, 83, 84, 85, 86, 90, 91, 92, 94, 95, 96, 97, 98, 99, 100, 101, 102, 103, 104, 110, 111, 130, 131, 141, 147, 160, 170, 171, 172, 173, 180, 187, 190, 205, 210"
    )]
    pub op: Option<Op>,
}

/// The envelope of a response.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Reply {
    /// The active [`crate::version::ClusterVersion`] as the host knows it.
    #[prost(uint32, tag = "1")]
    pub version: u32,
    /// That of the request.
    #[prost(uint64, tag = "2")]
    pub correlation: u64,
    /// The error; absent if the operation succeeded.
    #[prost(message, optional, tag = "3")]
    pub problem: Option<Problem>,
    /// The result; absent if the operation failed.
    #[prost(
        oneof = "Answer",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 30, 31, 44, 45, 50, 51, 74, 79, 80, 83, 84, 85, 86, 91, 92, 94, 95, 96, 97, 98, 99, 100, 101, 102, 103, 104, 110, 111, 131, 141, 147, 160, 170, 171, 172, 173, 180, 187, 190, 205, 210"
    )]
    pub answer: Option<Answer>,
}
