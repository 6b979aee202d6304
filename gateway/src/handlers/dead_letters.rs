//! `/classes/{class}/dead-letters`: lists, retries and deletes messages to a class that used up their
//! attempts. A dead letter is stored in the partition where it failed, possibly in another grid, and remains
//! when the class is removed. So each request queries all partitions.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::{Method, StatusCode};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::ClassName;
use oprc_types::json::string_bytes;
use oprc_types::limits::{FIELD_VALUE_BYTES_MAX, PAGE_BYTES_MAX};
use oprc_types::wire::{
    Answer, ChangeDeadLetters, DeadLetter, DeadLetterId, DeadLetterPage, ListDeadLetters, Op,
};
use prost::Message as _;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json as json_value};

use crate::handlers::audit::record;
use crate::handlers::page_json::Listing;
use crate::handlers::turn_effects::TurnEffectsDocument;
use crate::http::api_error::ApiError;
use crate::http::request::page_token::ListingKind;
use crate::http::request::query_params::{Page, Query};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, UnknownLength, json};

/// An action on dead letters, named by the last segment of the path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeadLetterAction {
    Retry,
    Purge,
}

impl DeadLetterAction {
    /// The action that a path segment names.
    pub(crate) fn parse(segment: &str) -> Option<Self> {
        match segment {
            "retry" => Some(Self::Retry),
            "purge" => Some(Self::Purge),
            _ => None,
        }
    }
}

/// The id of a dead letter in the cluster: the group of its partition and its id there. As text
/// `GROUP-INDEX-NTH`, in hexadecimal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct GlobalDeadLetterId {
    group: u64,
    local: DeadLetterId,
}

impl GlobalDeadLetterId {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text
            .split('-')
            .map(|part| u64::from_str_radix(part, 16).ok());
        let group = parts.next()??;
        let index = parts.next()??;
        let nth = parts.next()??.try_into().ok()?;
        let id = Self {
            group,
            local: DeadLetterId {
                index,
                position: nth,
            },
        };
        (parts.next().is_none() && id.text() == text).then_some(id)
    }

    fn text(self) -> String {
        format!(
            "{:x}-{:x}-{:x}",
            self.group, self.local.index, self.local.position
        )
    }
}

/// A message that used up its attempts, or a released turn.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "DeadLetter")]
pub(crate) struct DeadLetterDocument {
    id: String,
    /// The message id, as in the hosts' logs; the invocation id for a synchronous call.
    message: String,
    /// The receiver's id; null for a function.
    object: Option<String>,
    method: String,
    /// JSON payloads as they are, others in the form of field values.
    #[schemars(with = "Value")]
    payload: PayloadDocument,
    /// The object that sent the message; null for a call by a client.
    sender: Option<SenderDocument>,
    /// Whether a trigger sent the message.
    triggered: bool,
    attempts: u32,
    /// The error of the last attempt.
    problem: DeadLetterProblemDocument,
    /// Milliseconds since the Unix epoch.
    sent_at_ms: u64,
    /// The time of the last attempt, in milliseconds since the Unix epoch.
    dead_at_ms: u64,
    /// Null unless its held turn was released. Then it is retried only by its id, because a retry repeats the effects.
    effects: Option<TurnEffectsDocument>,
    /// Whether it records a released synchronous call. Such a dead letter cannot be retried.
    is_synchronous: bool,
}

/// Why a message failed.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "DeadLetterProblem")]
struct DeadLetterProblemDocument {
    /// The error code, as in `Problem`.
    #[schemars(extend("enum" = crate::http::api_error::codes()))]
    code: &'static str,
    detail: String,
    /// The function's own error.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Value")]
    error: Option<Box<RawValue>>, // a `Value` can take 85 times the size of its text
}

/// An object that sent a message.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Sender")]
struct SenderDocument {
    class: String,
    object: String,
}

/// JSON text as it is; other bytes as `{"$text": "..."}` or `{"$base64": "..."}`, like field values. Text that is
/// larger than any field value is `$base64` if escapes would more than double it, because an escape can have six bytes.
#[derive(Serialize)]
#[serde(untagged)]
enum PayloadDocument {
    Json(Box<RawValue>),
    Wrapped(Value),
}

impl PayloadDocument {
    fn new(bytes: &Bytes) -> Self {
        let base64 = || Self::Wrapped(json_value!({ "$base64": STANDARD.encode(bytes) }));
        let Ok(text) = std::str::from_utf8(bytes) else {
            return base64();
        };
        match RawValue::from_string(text.to_owned()) {
            Ok(json) => Self::Json(json),
            Err(_) if text.len() > FIELD_VALUE_BYTES_MAX && string_bytes(text) > 2 * text.len() => {
                base64()
            }
            Err(_) => Self::Wrapped(json_value!({ "$text": text })),
        }
    }
}

impl DeadLetterDocument {
    fn new(group: u64, letter: DeadLetter) -> Self {
        Self {
            id: GlobalDeadLetterId {
                group,
                local: letter.id,
            }
            .text(),
            message: letter.message,
            object: Some(letter.object).filter(|object| !object.is_empty()),
            method: letter.method,
            payload: PayloadDocument::new(&letter.payload),
            sender: Some(SenderDocument {
                class: letter.from_class,
                object: letter.from_object,
            })
            .filter(|sender| !sender.class.is_empty()),
            triggered: letter.triggered,
            attempts: letter.attempts,
            problem: DeadLetterProblemDocument {
                code: letter.problem.kind().as_str(),
                detail: letter.problem.detail,
                error: serde_json::from_str(&letter.problem.error).ok(),
            },
            sent_at_ms: letter.sent_ms,
            dead_at_ms: letter.dead_ms,
            effects: letter.effects.map(TurnEffectsDocument::from),
            is_synchronous: letter.is_synchronous,
        }
    }
}

/// `GET .../dead-letters`: ordered by partition, oldest first in each.
pub(crate) async fn list(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<ApiResponse, ApiError> {
    let page = Page::parse(context.query(), ListingKind::DeadLetter)?;
    let mut after = match page.after.as_str() {
        "" => None,
        text => Some(
            GlobalDeadLetterId::parse(text)
                .ok_or_else(|| ApiError::invalid("the cursor is not from this listing"))?,
        ),
    };
    let mut items: Vec<(u64, DeadLetter)> = Vec::new();
    let mut bytes = 0;
    let mut more = false;
    let first_group = after.map_or(0, |after| after.group);
    for group in partition_groups(context)
        .await?
        .into_iter()
        .filter(|group| *group >= first_group)
    {
        loop {
            if items.len() == page.limit || bytes >= PAGE_BYTES_MAX {
                more = true;
                break;
            }
            let local_after = after
                .filter(|after| after.group == group)
                .map(|after| after.local);
            let answer =
                list_partition(context, class, group, local_after, page.limit - items.len())
                    .await?;
            after = answer
                .items
                .last()
                .map(|last| GlobalDeadLetterId {
                    group,
                    local: last.id,
                })
                .or(after);
            bytes += answer.encoded_len();
            items.extend(answer.items.into_iter().map(|letter| (group, letter)));
            if !answer.more {
                break;
            }
        }
    }
    if context.parts.method == Method::HEAD {
        // only the conversion of whole dead letters would tell the length
        let mut response = json(StatusCode::OK, &())?;
        response.extensions_mut().insert(UnknownLength);
        return Ok(response);
    }
    let encode = move || {
        let document = |(group, letter)| DeadLetterDocument::new(group, letter);
        let items: Vec<DeadLetterDocument> = items.into_iter().map(document).collect();
        let page = Listing::page(ListingKind::DeadLetter, items, more, |last| last.id.clone());
        Ok(json(StatusCode::OK, &page)?)
    };
    context.encode(bytes, encode).await
}

async fn list_partition(
    context: &RequestContext<'_>,
    class: &ClassName,
    group: u64,
    after: Option<DeadLetterId>,
    limit: usize,
) -> Result<DeadLetterPage, ApiError> {
    let class = class.as_str();
    let operation = |_| {
        Op::ListDeadLetters(ListDeadLetters {
            class: class.to_owned(),
            group,
            after,
            limit: limit as u32,
        })
    };
    let target = Target::Group(group);
    match context
        .state
        .call_admitted(target, context.deadline.at, Idempotency::Natural, operation)
        .await?
    {
        Answer::DeadLetters(page) => Ok(page),
        _ => Err(ApiError::unexpected_answer()),
    }
}

/// The Raft groups of all partitions, in ascending order.
pub(super) async fn partition_groups(context: &RequestContext<'_>) -> Result<Vec<u64>, ApiError> {
    let view = context.state.load_catalog(context.deadline.at).await?;
    let mut groups: Vec<u64> = view.partitions().map(|partition| partition.group).collect();
    groups.sort_unstable();
    Ok(groups)
}

/// The result of an action on dead letters.
#[derive(Serialize, JsonSchema)]
pub(crate) struct DeadLetterCount {
    /// The number of retried or deleted dead letters.
    count: u64,
}

/// `POST .../dead-letters/retry` and `.../purge`: applies the action to the dead letters that the query names
/// by `id`, otherwise to all.
pub(crate) async fn change(
    context: &RequestContext<'_>,
    class: &ClassName,
    action: DeadLetterAction,
) -> Result<ApiResponse, ApiError> {
    let query = Query::parse(context.query(), &["id"])?;
    let parse = |text: &str| {
        GlobalDeadLetterId::parse(text)
            .ok_or_else(|| ApiError::invalid(format!("{text:?} is not the id of a dead letter")))
    };
    let ids: Vec<GlobalDeadLetterId> = query.all("id").map(parse).collect::<Result<_, _>>()?;
    let whole_change = ChangeDeadLetters {
        class: class.as_str().to_owned(),
        group: 0, // all partitions
        letters: ids.iter().map(|id| id.local).collect(),
        purge: action == DeadLetterAction::Purge,
    };
    let groups = partition_groups(context).await?;
    record(context, &Op::ChangeDeadLetters(whole_change.clone())).await?;
    let mut count = 0;
    for group in groups {
        let in_group = ids.iter().filter(|id| id.group == group);
        let letters: Vec<DeadLetterId> = in_group.map(|id| id.local).collect();
        if letters.is_empty() && !ids.is_empty() {
            continue;
        }
        let change = ChangeDeadLetters {
            group,
            letters,
            ..whole_change.clone()
        };
        let operation = |_| Op::ChangeDeadLetters(change.clone());
        let target = Target::Group(group);
        // a repetition has no further effect, because the dead letters are gone
        match context
            .state
            .call_admitted(target, context.deadline.at, Idempotency::Natural, operation)
            .await?
        {
            Answer::DeadLettersChanged(changed) => count += changed.count,
            _ => return Err(ApiError::unexpected_answer()),
        }
    }
    Ok(json(StatusCode::OK, &DeadLetterCount { count })?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_canonical_form_of_an_id_is_accepted() {
        let id = GlobalDeadLetterId {
            group: 17,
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
            matches!(document, PayloadDocument::Wrapped(value) if value.get("$text").is_some())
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
            serde_json::to_string(&DeadLetterDocument::new(1, letter).problem).unwrap()
        };
        assert!(problem("[1,  1.50]").ends_with(r#""error":[1,  1.50]}"#));
        assert!(!problem("[1, ...").contains("error"));
    }
}
