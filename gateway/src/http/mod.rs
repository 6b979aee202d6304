//! HTTP as all handlers use it: extractors, bodies, responses, and the table of operations.

pub(crate) mod authority;
pub(crate) mod body;
pub(crate) mod class_path;
pub(crate) mod dot_segments;
pub(crate) mod etag;
pub(crate) mod header_parameter;
pub(crate) mod idempotency_key;
mod json;
pub(crate) mod media_type;
pub(crate) mod operation;
pub(crate) mod page;
pub(crate) mod page_token;
pub(crate) mod path;
mod prefer;
pub(crate) mod query;
mod response;

pub(crate) use self::body::{aborted, next_chunk, read_to_end, timed_out, too_large};
pub(crate) use self::etag::{ReadCondition, ReadConditions, WriteCondition};
pub(crate) use self::idempotency_key::IdempotencyKey;
pub(crate) use self::json::{Json, JsonText};
pub(crate) use self::media_type::{
    accepted_form, accepts_event_stream, body_form, content_type, expect_no_encoding, json_text,
};
pub(crate) use self::page::{Listing, Page, PageParams};
pub(crate) use self::page_token::{ListingKind, other_listing};
pub(crate) use self::path::{Path, Segment};
pub(crate) use self::prefer::{Prefer, PreferLenient, accepted, prefers_async, prefers_lenient};
pub(crate) use self::query::{ConsistencyParam, Query};
pub(crate) use self::response::{JSON, OCTETS, Octets, bytes, header_value, with_staleness};
