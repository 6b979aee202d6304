//! The trace context of a request. Traces that are not recorded are not sent.

/// The trace that a request belongs to.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Trace {
    /// The first half of the trace id.
    #[prost(fixed64, tag = "1")]
    pub id_high: u64,
    /// The second half of the trace id.
    #[prost(fixed64, tag = "2")]
    pub id_low: u64,
    /// The span that made the request.
    #[prost(fixed64, tag = "3")]
    pub parent_span: u64,
    /// Data of tracing systems, as in the header `tracestate`.
    #[prost(string, tag = "4")]
    pub state: String,
}
