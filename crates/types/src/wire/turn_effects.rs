//! What a durable turn has done outside its object.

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
