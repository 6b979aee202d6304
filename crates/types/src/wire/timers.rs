//! Timers of objects: messages with a name that are not due yet.

/// Lists one page of an object's timers, ordered by name.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListTimers {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// Only timers after this name.
    #[prost(string, tag = "3")]
    pub after: String,
    /// Maximum number of items.
    #[prost(uint32, tag = "4")]
    pub limit: u32,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "5")]
    pub revision: u64,
}

/// A page of timers.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TimerPage {
    /// Ordered by name.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Timer>,
    /// There are more after the last item.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// A message that an object has sent with a name, and that is not due yet; or the next call of a
/// schedule.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Timer {
    /// The name, unique for the object.
    #[prost(string, tag = "1")]
    pub name: String,
    /// When it is due, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "2")]
    pub due_ms: u64,
    /// The receiving class.
    #[prost(string, tag = "3")]
    pub class: String,
    /// The receiving object; empty for a function.
    #[prost(string, tag = "4")]
    pub object: String,
    /// The method or function.
    #[prost(string, tag = "5")]
    pub method: String,
}

/// Cancels a timer of an object.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CancelTimer {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// The name of the timer.
    #[prost(string, tag = "3")]
    pub name: String,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "4")]
    pub revision: u64,
}
