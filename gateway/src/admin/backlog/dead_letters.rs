//! `/classes/{class}/dead-letters`: lists, retries and deletes messages to a class that used up
//! their attempts.
//!
//! A dead letter is stored in the partition where it failed, possibly in another grid, and remains
//! when the class is removed. So each request queries all partitions.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_mesh::cluster_client::Target;
use oprc_types::id::{ClassName, PartitionId};
use oprc_types::json::string_bytes;
use oprc_types::limits::FIELD_VALUE_BYTES_MAX;
use oprc_types::wire::{ChangeDeadLetters, DeadLetter, DeadLetterId, ListDeadLetters};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};
use utoipa::{IntoParams, ToSchema};

use super::pager::Pager;
use super::turn_effects::TurnEffectsDocument;
use crate::admin::requests::{partition_ids, send, send_changes};
use crate::admin::text::non_empty;
use crate::audit::record;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Listing, ListingKind, PageParams, Path, Query, other_listing};

/// The id of a dead letter in the cluster: the partition and its id there. As text
/// `PARTITION-INDEX-NTH`, in hexadecimal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GlobalDeadLetterId {
    pub(super) partition: PartitionId,
    pub(super) local: DeadLetterId,
}

impl GlobalDeadLetterId {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
        let partition = PartitionId(number()?);
        let index = number()?;
        let position = number()?.try_into().ok()?;
        let local = DeadLetterId { index, position };
        Some(Self { partition, local }).filter(|id| id.text() == text)
    }

    pub(super) fn text(self) -> String {
        let DeadLetterId { index, position } = self.local;
        format!("{:x}-{index:x}-{position:x}", self.partition.0)
    }
}

/// A message that used up its attempts, or a released turn.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = DeadLetter)]
pub struct DeadLetterDocument {
    pub id: String,
    /// The message id, as in the hosts' logs; the invocation id for a synchronous call.
    pub message: String,
    /// The receiver's id; null for a function.
    pub object: Option<String>,
    pub method: String,
    /// JSON payloads as they are, others in the form of field values.
    #[schema(value_type = Value)]
    pub payload: PayloadDocument,
    /// The object that sent the message; null for a call by a client.
    pub sender: Option<SenderDocument>,
    /// Whether a trigger sent the message.
    pub triggered: bool,
    pub attempts: u32,
    /// The error of the last attempt.
    pub problem: DeadLetterProblemDocument,
    /// Milliseconds since the Unix epoch.
    pub sent_at_ms: u64,
    /// The time of the last attempt, in milliseconds since the Unix epoch.
    pub dead_at_ms: u64,
    /// Null unless its durable turn was released. Then it is retried only by its id, because a
    /// retry repeats the effects.
    pub effects: Option<TurnEffectsDocument>,
    /// Whether it records a released synchronous call. Such a dead letter cannot be retried.
    pub is_synchronous: bool,
}

/// Why a message failed.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = DeadLetterProblem)]
pub struct DeadLetterProblemDocument {
    /// The error code, as in `Problem`.
    pub code: String,
    pub detail: String,
    /// The stack of a trap or an exception, innermost frame first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backtrace: Option<String>,
    /// The function's own error.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    pub error: Option<Box<RawValue>>, // a `Value` can take 85 times the size of its text
}

/// An object that sent a message.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Sender)]
pub struct SenderDocument {
    pub class: String,
    pub object: String,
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

impl DeadLetterDocument {
    fn new(partition: PartitionId, letter: DeadLetter) -> Self {
        let local = letter.id;
        let object = letter.from_object;
        Self {
            id: GlobalDeadLetterId { partition, local }.text(),
            message: letter.message,
            object: non_empty(letter.object),
            method: letter.method,
            payload: PayloadDocument::new(&letter.payload),
            sender: non_empty(letter.from_class).map(|class| SenderDocument { class, object }),
            triggered: letter.triggered,
            attempts: letter.attempts,
            problem: DeadLetterProblemDocument {
                code: letter.problem.kind().as_str().to_owned(),
                detail: letter.problem.detail,
                backtrace: Some(letter.problem.backtrace).filter(|stack| !stack.is_empty()),
                error: serde_json::from_str(&letter.problem.error).ok(),
            },
            sent_at_ms: letter.sent_ms,
            dead_at_ms: letter.dead_ms,
            effects: letter.effects.map(TurnEffectsDocument::from),
            is_synchronous: letter.is_synchronous,
        }
    }
}

/// List messages to a class that used up their attempts
///
/// They are ordered by partition, oldest first in each.
#[utoipa::path(get, path = "/api/v1/classes/{class}/dead-letters", operation_id = "listDeadLetters", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<DeadLetterDocument>)))]
pub(crate) async fn list(
    context: Context,
    Path(class): Path<ClassName>,
    Query(page): Query<PageParams>,
) -> Result<Json<Listing<DeadLetterDocument>>> {
    let partitions = partition_ids(&context).await?;
    let mut pager = Pager::new(ListingKind::DeadLetter, &page, partitions)?;
    while let Some(read) = pager.next_read() {
        let partition = read.partition;
        let after = (!read.after.is_empty()).then(|| DeadLetterId::decode(read.after));
        let op = ListDeadLetters {
            class: class.to_string(),
            partition,
            after: after.transpose().map_err(|_| other_listing())?,
            limit: read.limit,
        };
        let found = send(&context, Target::Partition(partition), op).await?;
        let position = |letter: &DeadLetter| letter.id.encode_to_vec().into();
        let item = |letter| {
            (
                position(&letter),
                DeadLetterDocument::new(partition, letter),
            )
        };
        let bytes = found.encoded_len();
        let items = found.items.into_iter().map(item).collect();
        pager.add(partition, bytes, found.more, items);
    }
    Ok(Json(pager.finish()))
}

/// The dead letters that an action applies to.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Selection {
    /// Only dead letters with these ids; by default all.
    #[serde(default)]
    id: Vec<String>,
}

/// The result of an action on dead letters.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct DeadLetterCount {
    /// The number of retried or deleted dead letters.
    pub count: u64,
}

/// Retry dead letters
///
/// A dead letter with `effects` is retried only if `id` names it, because the retry repeats them.
/// One with `is_synchronous` is never retried.
#[utoipa::path(post, path = "/api/v1/classes/{class}/dead-letters/retry", operation_id = "retryDeadLetters", params(Selection),
    responses((status = 200, description = "The number of affected dead letters.", body = DeadLetterCount)))]
pub(crate) async fn retry(
    context: Context,
    Path(class): Path<ClassName>,
    Query(selection): Query<Selection>,
) -> Result<Json<DeadLetterCount>> {
    change(&context, &class, &selection, false).await
}

/// Delete dead letters
#[utoipa::path(post, path = "/api/v1/classes/{class}/dead-letters/purge", operation_id = "purgeDeadLetters", params(Selection),
    responses((status = 200, description = "The number of affected dead letters.", body = DeadLetterCount)))]
pub(crate) async fn purge(
    context: Context,
    Path(class): Path<ClassName>,
    Query(selection): Query<Selection>,
) -> Result<Json<DeadLetterCount>> {
    change(&context, &class, &selection, true).await
}

/// Retries or deletes dead letters. A repetition has no further effect, because they are gone then.
async fn change(
    context: &Context,
    class: &ClassName,
    selection: &Selection,
    purge: bool,
) -> Result<Json<DeadLetterCount>> {
    let mut ids = Vec::new();
    for text in &selection.id {
        let invalid = || ApiError::invalid(format!("{text:?} is not the id of a dead letter"));
        ids.push(GlobalDeadLetterId::parse(text).ok_or_else(invalid)?);
    }
    let op = |partition, letters| ChangeDeadLetters {
        class: class.to_string(),
        partition,
        letters,
        purge,
    };
    let partitions = partition_ids(context).await?;
    // the audit log gets one record for all partitions
    record(
        context,
        &op(
            PartitionId::default(),
            ids.iter().map(|id| id.local).collect(),
        ),
    )
    .await?;
    let mut requests = Vec::new();
    for partition in partitions {
        let in_partition = ids.iter().filter(|id| id.partition == partition);
        let letters: Vec<_> = in_partition.map(|id| id.local).collect();
        if !letters.is_empty() || ids.is_empty() {
            requests.push((Target::Partition(partition), op(partition, letters)));
        }
    }
    let answers = send_changes(context, requests).await?;
    let count = answers.iter().map(|changed| changed.count).sum();
    Ok(Json(DeadLetterCount { count }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_canonical_form_of_an_id_is_accepted() {
        let id = GlobalDeadLetterId {
            partition: PartitionId(17),
            local: DeadLetterId {
                index: u64::MAX,
                position: 255,
            },
        };
        assert_eq!(id.text(), "11-ffffffffffffffff-ff");
        assert_eq!(GlobalDeadLetterId::parse(&id.text()), Some(id));
        for invalid in [
            "",
            "1",
            "1-2",
            "1-2-3-4",
            "1-2-x",
            "01-2-3",
            "1-2-100000000",
            "1-+2-3",
            "1-2-3 ",
        ] {
            assert_eq!(GlobalDeadLetterId::parse(invalid), None, "{invalid}");
        }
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
            let mut letter = DeadLetter::default();
            letter.problem.error = error.to_owned();
            serde_json::to_string(&DeadLetterDocument::new(PartitionId(1), letter).problem).unwrap()
        };
        assert!(problem("[1,  1.50]").ends_with(r#""error":[1,  1.50]}"#));
        assert!(!problem("[1, ...").contains("error"));
    }
}
