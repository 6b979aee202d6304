//! The documents of work. The scope `read` suffices for them, so only a dead letter has its
//! arguments, and no call has its result.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_types::access::{JWT_CALLER_PREFIX, KEY_CALLER_PREFIX};
use oprc_types::error::Problem;
use oprc_types::invocation_id::split_invocation_id;
use oprc_types::json::string_bytes;
use oprc_types::limits::FIELD_VALUE_BYTES_MAX;
use oprc_types::wire::{KeptSignal, TimelineStep, TurnEffect, TurnEffects, WaitingCaller, Work};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};
use utoipa::ToSchema;

use crate::admin::text::non_empty;

/// An item of work. Times are in milliseconds since the Unix epoch.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Work)]
pub struct WorkDocument {
    /// Identifies it among the items of its kind and object. A task has its key, a timer its name.
    pub id: String,
    #[schema(pattern = "^(workflow|task|message|call|lock|timer|turn)$")]
    pub kind: String,
    /// `paused` and `dead-letter` wait for an operator. A message is never `running`.
    #[schema(
        pattern = "^(pending|running|waiting|retrying|paused|dead-letter|failed|done|cancelled)$"
    )]
    pub state: String,
    /// Those of `retry`, `cancel` and `purge` that apply to it now.
    pub verbs: Vec<String>,
    /// The object that it belongs to; null for a function.
    pub object: Option<String>,
    /// Null for a write, and for a stored outcome.
    pub method: Option<String>,
    /// The id of the call or message as in logs, or the client's `Idempotency-Key`.
    pub invocation: Option<String>,
    /// The authenticated client, if it is known.
    pub caller: Option<String>,
    /// The sender of a message, or the caller of a nested call.
    pub sender: Option<PartyDocument>,
    /// Whom a timer calls.
    pub receiver: Option<PartyDocument>,
    /// Whether a trigger has sent it.
    pub triggered: bool,
    /// When it was sent, reached the mailbox, or locked its object.
    pub since_ms: Option<u64>,
    /// Its failed attempts, or those of its `step`. For a task, those that have begun.
    pub attempts: u32,
    /// Its last error.
    pub problem: Option<WorkProblemDocument>,
    /// Its next attempt, or the time that it waits for.
    pub due_at_ms: Option<u64>,
    /// When it ended, or became a dead letter.
    pub ended_at_ms: Option<u64>,
    /// When an ended workflow or a stored outcome is deleted.
    pub expires_at_ms: Option<u64>,
    /// The step that a workflow waits for, or that a task runs.
    pub step: Option<String>,
    /// Whether the workflow has got a cancellation.
    pub cancelled: bool,
    /// Whether it has ended as usual, because it did not wait after its cancellation.
    #[serde(default)]
    pub cancelled_too_late: bool,
    /// The arguments of a dead letter: JSON as it is, others in the form of field values.
    #[schema(value_type = Option<Value>)]
    pub payload: Option<PayloadDocument>,
    /// The effects of a lock, except in listings, and of the dead letter of a released one.
    pub effects: Option<TurnEffectsDocument>,
    /// The version of the class whose code a lock runs.
    pub class_version: Option<u64>,
    /// The object's version after the call of a stored outcome.
    pub version: Option<u64>,
    /// The steps of a workflow in the order in which they have begun. Empty in listings.
    pub steps: Vec<StepDocument>,
    /// The first 1,000 signals that no step of a workflow has taken. Empty in listings.
    pub signals: Vec<SignalDocument>,
    /// The present time by the clock that the times of the steps come from. Null in listings.
    pub now_ms: Option<u64>,
}

impl From<Work> for WorkDocument {
    fn from(mut work: Work) -> Self {
        let now_ms = work.timeline.as_ref().map(|timeline| timeline.now_ms);
        let timeline = work.timeline.take().unwrap_or_default();
        let (key, owner) = key_and_owner(&work.invocation);
        Self {
            kind: work.kind().as_str().to_owned(),
            state: work.state().as_str().to_owned(),
            verbs: work.verbs().map(|verb| verb.as_str().to_owned()).collect(),
            id: work.id,
            object: work.object,
            method: work.method,
            invocation: non_empty(key.to_owned()),
            caller: non_empty(work.caller).or_else(|| non_empty(owner.to_owned())),
            sender: work.sender.map(Into::into),
            receiver: work.receiver.map(Into::into),
            triggered: work.triggered,
            since_ms: work.since_ms,
            attempts: work.attempts,
            problem: work.problem.map(Into::into),
            due_at_ms: work.due_ms,
            ended_at_ms: work.ended_ms,
            expires_at_ms: work.expires_ms,
            step: non_empty(work.step),
            cancelled: work.is_cancelled,
            cancelled_too_late: work.is_cancellation_late,
            payload: work.payload.as_ref().map(PayloadDocument::new),
            effects: work.effects.map(Into::into),
            class_version: work.class_version,
            version: work.version,
            steps: timeline.steps.into_iter().map(Into::into).collect(),
            signals: timeline.signals.into_iter().map(Into::into).collect(),
            now_ms,
        }
    }
}

/// Splits the id of a client's call. That of a nested call has a space too, but names no client.
fn key_and_owner(invocation: &str) -> (&str, &str) {
    let (key, owner) = split_invocation_id(invocation);
    if owner.starts_with(KEY_CALLER_PREFIX) || owner.starts_with(JWT_CALLER_PREFIX) {
        (key, owner)
    } else {
        (invocation, "")
    }
}

/// The result of a retry or a purge.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct WorkCount {
    /// The number of retried or deleted items.
    pub count: u64,
}

/// A sender or a receiver.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Party)]
pub struct PartyDocument {
    pub class: String,
    /// Null for a function, and for the sender of a message in a mailbox.
    pub object: Option<String>,
}

impl From<WaitingCaller> for PartyDocument {
    fn from(WaitingCaller { class, object, .. }: WaitingCaller) -> Self {
        Self { class, object }
    }
}

/// Why an attempt has failed.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = WorkProblem)]
pub struct WorkProblemDocument {
    /// The error code, as in `Problem`.
    pub code: String,
    pub detail: String,
    /// What to do about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// The stack of a trap or an exception, innermost frame first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backtrace: Option<String>,
    /// The method's own error.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    pub error: Option<Box<RawValue>>, // a `Value` can take 85 times the size of its text
}

impl From<Problem> for WorkProblemDocument {
    fn from(problem: Problem) -> Self {
        Self {
            code: problem.kind().as_str().to_owned(),
            detail: problem.detail,
            hint: non_empty(problem.hint),
            backtrace: non_empty(problem.backtrace),
            error: serde_json::from_str(&problem.error).ok(),
        }
    }
}

/// JSON text as it is; other bytes as `{"$text": "..."}` or `{"$base64": "..."}`, like field
/// values. Text that is larger than any field value is `$base64` if escapes would more than double
/// it, because an escape can have six bytes.
#[derive(Serialize, Deserialize)]
pub struct PayloadDocument(Box<RawValue>);

impl PayloadDocument {
    fn new(bytes: &Bytes) -> Self {
        let base64 = || {
            Self(to_raw_value(&json!({ "$base64": STANDARD.encode(bytes) })).unwrap_or_default())
        };
        let Ok(text) = std::str::from_utf8(bytes) else {
            return base64();
        };
        let escapes_too_much =
            || text.len() > FIELD_VALUE_BYTES_MAX && string_bytes(text) > 2 * text.len();
        match RawValue::from_string(text.to_owned()) {
            Ok(json) => Self(json),
            Err(_) if escapes_too_much() => base64(),
            Err(_) => Self(to_raw_value(&json!({ "$text": text })).unwrap_or_default()),
        }
    }
}

/// A step of a workflow.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Step)]
pub struct StepDocument {
    /// Its name.
    pub name: String,
    /// What it does.
    #[schema(pattern = "^(step|call|task|sleep|signal)$")]
    pub kind: String,
    /// The callee, or the name of the signal.
    pub target: Option<String>,
    /// `waiting`, `done`, `cancelled`, `timeout`, or the code of its error.
    pub state: String,
    /// When it began.
    pub begun_at_ms: u64,
    /// When it ended.
    pub ended_at_ms: Option<u64>,
    /// The end of a sleep, or the timeout of a signal.
    pub due_at_ms: Option<u64>,
    /// The first 200 bytes of its value or its failure, as text.
    pub outcome: Option<String>,
    /// The attempts of a call or task.
    pub attempts: u32,
    /// The error of its last failed attempt, shortened like `outcome`.
    pub problem: Option<WorkProblemDocument>,
}

impl From<TimelineStep> for StepDocument {
    fn from(step: TimelineStep) -> Self {
        Self {
            kind: step.kind().as_str().to_owned(),
            name: step.name,
            target: non_empty(step.target),
            state: match step.ended_ms {
                Some(_) => step.code.unwrap_or_else(|| "done".to_owned()),
                None => "waiting".to_owned(),
            },
            begun_at_ms: step.begun_ms,
            ended_at_ms: step.ended_ms,
            due_at_ms: step.due_ms,
            outcome: non_empty(step.outcome),
            attempts: step.attempts,
            problem: step.problem.map(Into::into),
        }
    }
}

/// A signal that is kept until a step waits for it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = KeptSignal)]
pub struct SignalDocument {
    /// Its name.
    pub name: String,
    /// When it came.
    pub sent_at_ms: u64,
    /// The first 200 bytes of its payload, as text.
    pub payload: String,
}

impl From<KeptSignal> for SignalDocument {
    fn from(signal: KeptSignal) -> Self {
        Self {
            name: signal.name,
            sent_at_ms: signal.at_ms,
            payload: signal.payload,
        }
    }
}

/// The calls and HTTP requests of a turn that may have changed something.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = TurnEffects)]
pub struct TurnEffectsDocument {
    /// In the order in which they began.
    pub items: Vec<TurnEffectDocument>,
    /// False if the turn may have had further effects: it had too many, or its partition has had
    /// another leader since it began.
    pub is_complete: bool,
}

/// A call or an HTTP request of a turn.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = TurnEffect)]
pub struct TurnEffectDocument {
    /// `CLASS/OBJECT.METHOD`, `CLASS.FUNCTION`, or an HTTP method and a URL without its query.
    pub target: String,
    /// The invocation id of the call, or the `Idempotency-Key` of the request.
    pub id: String,
    /// `done`: it took effect. `unknown`: it may have, or may still. `failed`: the called object is
    /// unchanged, but effects of the called code may stand.
    #[schema(pattern = "^(done|unknown|failed)$")]
    pub state: String,
}

impl From<TurnEffects> for TurnEffectsDocument {
    fn from(effects: TurnEffects) -> Self {
        let document = |effect: TurnEffect| TurnEffectDocument {
            state: effect.state().as_str().to_owned(),
            target: effect.target,
            id: effect.id,
        };
        Self {
            items: effects.items.into_iter().map(document).collect(),
            is_complete: effects.is_complete,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_of_a_nested_call_names_no_client() {
        assert_eq!(key_and_owner("nested 0f"), ("nested 0f", ""));
        assert_eq!(key_and_owner("nested key:ci"), ("nested", "key:ci"));
        assert_eq!(key_and_owner("k jwt:alice"), ("k", "jwt:alice"));
    }

    #[test]
    fn payloads_have_the_form_of_field_values() {
        let serialize = |bytes: &'static [u8]| {
            serde_json::to_string(&PayloadDocument::new(&Bytes::from_static(bytes))).unwrap()
        };
        assert_eq!(serialize(b"{\"by\": 5}"), "{\"by\": 5}");
        assert_eq!(serialize(b"plain"), "{\"$text\":\"plain\"}");
        assert_eq!(serialize(&[0xff]), "{\"$base64\":\"/w==\"}");
    }

    #[test]
    fn large_payload_of_control_characters_is_not_escaped() {
        let is_text = |byte: u8, count: usize| {
            let document = PayloadDocument::new(&Bytes::from(vec![byte; count]));
            document.0.get().starts_with(r#"{"$text":"#)
        };
        assert!(is_text(1, FIELD_VALUE_BYTES_MAX));
        assert!(!is_text(1, FIELD_VALUE_BYTES_MAX + 1));
        assert!(is_text(b'a', FIELD_VALUE_BYTES_MAX + 1));
    }

    #[test]
    fn error_of_a_function_is_not_parsed() {
        let problem = |error: &str| {
            let problem = Problem {
                error: error.to_owned(),
                ..Problem::default()
            };
            serde_json::to_string(&WorkProblemDocument::from(problem)).unwrap()
        };
        assert!(problem("[1,  1.50]").ends_with(r#""error":[1,  1.50]}"#));
        assert!(!problem("[1, ...").contains("error"));
    }
}
