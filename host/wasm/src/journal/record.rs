//! The encoding of inputs. It is stored with durable turns: fields may be added, and tags never
//! change.

use bytes::Bytes;
use oprc_types::catalog::ConfigEntry;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{ObjectPage, QueryPage, TurnEffect};
use prost::Message as _;

use super::response_record::ResponseRecord;

/// Counted for each answer, and for each object and field that it lists, in addition to their
/// texts. It covers the entry of an encoded answer in the journal. Another value would change the
/// `write-limit` of turns that have begun already.
const OVERHEAD_BYTES: usize = 96;

/// Inputs that a turn was given.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct InputsRecord {
    #[prost(message, repeated, tag = "1")]
    pub(super) wall_clock: Vec<ClockReading>,
    #[prost(message, repeated, tag = "2")]
    pub(super) monotonic_clock: Vec<ClockReading>,
    /// The time that the turn had left, in milliseconds.
    #[prost(message, repeated, tag = "3")]
    pub(super) deadline: Vec<ClockReading>,
    /// Each is an encoded [`AnswerRecord`]. A decoded one can have ten times the size, so the
    /// journal keeps none.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(super) answers: Vec<Bytes>,
    /// The outcomes of HTTP requests. One may replace that of an earlier record.
    #[prost(message, repeated, tag = "5")]
    pub(super) responses: Vec<ResponseRecord>,
    #[prost(message, repeated, tag = "6")]
    pub(super) polls: Vec<PollRecord>,
    /// When the turn began, in milliseconds since the Unix epoch. Only its first record has it.
    #[prost(uint64, optional, tag = "12")]
    pub(super) start_ms: Option<u64>,
    /// Present if the turn has read the configuration of its class.
    #[prost(message, optional, tag = "10")]
    pub(super) config: Option<ConfigRecord>,
    /// Effects that have begun, or whose state has changed. They are for operators, and are no
    /// inputs.
    #[prost(message, repeated, tag = "11")]
    pub(super) effects: Vec<TurnEffect>,
}

/// The configuration of a class, with encrypted secrets.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct ConfigRecord {
    #[prost(message, repeated, tag = "1")]
    pub(super) entries: Vec<ConfigEntry>,
}

/// The result of a poll.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct PollRecord {
    /// Number of things that the turn waited for. 0 stands for all further polls, which are not
    /// recorded.
    #[prost(uint32, tag = "1")]
    pub(super) pollables: u32,
    /// The indexes of those that were ready.
    #[prost(uint32, repeated, tag = "2")]
    pub(super) ready: Vec<u32>,
    /// How often in a row the turn saw this.
    #[prost(uint32, tag = "3")]
    pub(super) count: u32,
}

/// The problem of a run that is not the same turn as the earlier one.
pub(super) fn other_question() -> Problem {
    let detail = "an earlier run of this turn asked something else in this place";
    Problem::new(Code::NondeterministicReplay, detail)
}

/// One value of a clock, and how often in a row the turn read it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct ClockReading {
    #[prost(uint64, tag = "1")]
    pub(super) value: u64,
    #[prost(uint32, tag = "2")]
    pub(super) count: u32,
}

/// The answer to one question of the turn.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct AnswerRecord {
    /// The turn's questions are numbered in the order in which it asks them.
    #[prost(uint32, tag = "1")]
    pub(super) number: u32,
    /// The hash of the question. A run that asks something else is not the same turn.
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) question: Bytes,
    #[prost(oneof = "Answer", tags = "3, 4, 5, 6, 7, 8, 9")]
    pub(super) answer: Option<Answer>,
}

impl AnswerRecord {
    /// What the answer counts towards the limit of the turn, and for its memory.
    pub(super) fn bytes(&self) -> usize {
        let objects = match &self.answer {
            Some(Answer::Objects(page)) => page.items.len(),
            Some(Answer::Matches(page)) => page
                .items
                .iter()
                .map(|found| 1 + found.fields.len() + found.omitted.len())
                .sum(),
            _ => 0,
        };
        self.encoded_len() + (1 + objects) * OVERHEAD_BYTES
    }
}

/// What a turn was told by others.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Answer {
    /// The result of a call.
    #[prost(bytes = "bytes", tag = "3")]
    Returned(Bytes),
    /// The failure of a call.
    #[prost(message, tag = "4")]
    Failed(Problem),
    /// A field of another object.
    #[prost(message, tag = "5")]
    Field(OptionalBytes),
    /// A listing of objects.
    #[prost(message, tag = "6")]
    Objects(ObjectPage),
    /// The result of a query for objects.
    #[prost(message, tag = "7")]
    Matches(QueryPage),
    /// The number of objects that a query finds.
    #[prost(uint64, tag = "8")]
    Count(u64),
    /// The JSON of the result of an aggregate. `Feature::QueryOperators`.
    #[prost(bytes = "bytes", tag = "9")]
    Groups(Bytes),
}

impl Answer {
    /// The error for an answer to a question of another kind.
    pub fn unexpected() -> Problem {
        Problem::new(
            Code::Internal,
            "the journal of the turn has the answer to another question",
        )
    }
}

/// The value of a field. `None` if there is no such field.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OptionalBytes {
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub value: Option<Bytes>,
}
