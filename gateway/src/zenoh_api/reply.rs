//! Replies to Zenoh queries: the payload is the result with its encoding, the attachment a JSON
//! object with metadata.

use bytes::Bytes;
use oprc_mesh::ClientReply;
use oprc_telemetry::trace;
use oprc_types::error::Code;
use oprc_types::wire::{Invocation, Invoked, PayloadForm, Tag, Written};
use serde::Serialize;

use crate::error::{ApiError, Result};
use crate::http::{IdempotencyKey, JSON, OCTETS, etag};
use crate::operations::async_calls::InvocationDocument;
use crate::operations::async_id::AsyncInvocationId;
use crate::operations::objects::DeferredDeletion;

/// The attachment of a reply. Members without a value are omitted.
#[derive(Default, Serialize)]
#[serde(rename_all = "kebab-case")]
struct ReplyAttachment<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    invocation_id: Option<&'a str>,
    /// The object's version after the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// The version of the class that ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    class_version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<&'a str>,
    /// The write has created the object.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    created: bool,
    /// What a deletion waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    deferred: Option<String>,
    /// This is the stored outcome of an earlier call.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    replayed: bool,
    /// For stale reads, the maximum age of the data.
    #[serde(skip_serializing_if = "Option::is_none")]
    stale_ms: Option<u64>,
    /// The span of the query, if it is traced.
    #[serde(skip_serializing_if = "Option::is_none")]
    traceparent: Option<String>,
}

/// The reply to a call. For a method without a result, the payload is empty and has no encoding.
pub(super) fn invoked(invoked: Invoked, id: &IdempotencyKey) -> Result<ClientReply> {
    let attachment = ReplyAttachment {
        invocation_id: Some(&id.invocation),
        version: invoked.version,
        class_version: invoked.class_version,
        replayed: invoked.replayed,
        stale_ms: invoked.stale_ms,
        traceparent: trace::traceparent(),
        ..ReplyAttachment::default()
    };
    let form = if invoked.form() == PayloadForm::Raw {
        OCTETS
    } else {
        JSON
    };
    let encoding = invoked.payload.as_ref().map(|_| form);
    reply(invoked.payload.unwrap_or_default(), encoding, &attachment)
}

/// The reply to a read of an object or field.
pub(super) fn read(
    payload: Bytes,
    encoding: &'static str,
    tag: Tag,
    history: etag::History,
    stale_ms: Option<u64>,
) -> Result<ClientReply> {
    let etag = etag::render(tag, history)?;
    let attachment = ReplyAttachment {
        version: Some(tag.version),
        etag: etag.to_str().ok(),
        stale_ms,
        traceparent: trace::traceparent(),
        ..ReplyAttachment::default()
    };
    reply(payload, Some(encoding), &attachment)
}

/// The reply to a write, which has no payload.
pub(super) fn written(
    written: &Written,
    history: etag::History,
    deferred: Option<DeferredDeletion>,
    id: &IdempotencyKey,
) -> Result<ClientReply> {
    let etag = written
        .tag
        .map(|tag| etag::render(tag, history))
        .transpose()?;
    let attachment = ReplyAttachment {
        invocation_id: Some(&id.invocation),
        version: written.tag.map(|tag| tag.version),
        etag: etag.as_ref().and_then(|etag| etag.to_str().ok()),
        created: written.created,
        deferred: deferred.map(|deletion| deletion.detail),
        replayed: written.replayed,
        traceparent: trace::traceparent(),
        ..ReplyAttachment::default()
    };
    reply(Bytes::new(), None, &attachment)
}

/// The reply with the state of an asynchronous call.
pub(super) fn invocation(id: &AsyncInvocationId, invocation: &Invocation) -> Result<ClientReply> {
    let attachment = ReplyAttachment {
        invocation_id: Some(&id.invocation),
        replayed: invocation.replayed,
        traceparent: trace::traceparent(),
        ..ReplyAttachment::default()
    };
    let document = to_json(&InvocationDocument::new(id, invocation))?;
    reply(document.into(), Some(JSON), &attachment)
}

pub(super) fn to_json(document: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(document).map_err(|error| ApiError::new(Code::Internal, error.to_string()))
}

fn reply(
    payload: Bytes,
    encoding: Option<&'static str>,
    attachment: &ReplyAttachment<'_>,
) -> Result<ClientReply> {
    let attachment = to_json(attachment)?;
    Ok(ClientReply::Success {
        payload,
        encoding,
        attachment,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The payload, encoding and attachment of a successful reply.
    fn parts(reply: ClientReply) -> (Bytes, Option<&'static str>, String) {
        match reply {
            ClientReply::Success {
                payload,
                encoding,
                attachment,
            } => (payload, encoding, String::from_utf8(attachment).unwrap()),
            ClientReply::Error(document) => panic!("{document:?}"),
        }
    }

    #[test]
    fn call_reply_has_the_encoding_of_its_result() {
        let id = IdempotencyKey {
            invocation: "i".into(),
            from_client: true,
        };
        let reply = |payload: Option<&'static [u8]>, form: PayloadForm| {
            let result = Invoked {
                payload: payload.map(Bytes::from_static),
                form: form as i32,
                version: Some(3),
                class_version: Some(2),
                replayed: true,
                ..Invoked::default()
            };
            parts(invoked(result, &id).unwrap())
        };
        let attachment = r#"{"invocation-id":"i","version":3,"class-version":2,"replayed":true}"#;
        assert_eq!(
            reply(Some(b"5"), PayloadForm::Json),
            (Bytes::from("5"), Some(JSON), attachment.into())
        );
        assert_eq!(reply(Some(b""), PayloadForm::Raw).1, Some(OCTETS));
        assert_eq!(reply(None, PayloadForm::Json).1, None);
    }

    #[test]
    fn read_reply_has_version_and_etag() {
        let read = read(
            Bytes::from("{}"),
            JSON,
            Tag {
                incarnation: 5,
                version: 3,
            },
            etag::History::Original,
            Some(7),
        )
        .unwrap();
        assert_eq!(
            parts(read).2,
            r#"{"version":3,"etag":"\"5.3\"","stale-ms":7}"#
        );
    }
}
