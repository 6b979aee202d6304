//! Messages and timeouts of gRPC clients.

use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::HeaderValue;
use oprc_types::limits::{DEADLINE_MS_MAX, PAGE_ITEMS_MAX};
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message as _;
use tokio::time::Instant;

use super::pb;
use super::request_parsing::{
    consistency, deadline, first_page, idempotency_key, payload, precondition_headers, result_form,
};
use crate::auth::Caller;
use crate::http::etag;

fn damage(mut bytes: Vec<u8>, changes: &[(Index, u8)]) -> Vec<u8> {
    for (position, byte) in changes {
        let position = position.index(bytes.len());
        bytes[position] = *byte;
    }
    bytes
}

proptest! {
    #[test]
    fn damaged_message_is_parsed_without_panic(
        changes in prop::collection::vec((any::<Index>(), any::<u8>()), 0..4),
    ) {
        let call = pb::Call {
            class_name: "Counter".into(),
            object: Some("alice".into()),
            method: "increment".into(),
            idempotency_key: "k".into(),
            payload: Some(pb::call::Payload::Json("{}".into())),
            accept: 1,
        };
        let invoke = pb::InvokeRequest { call: Some(call), consistency: 1 };
        if let Ok(invoke) = pb::InvokeRequest::decode(damage(invoke.encode_to_vec(), &changes).as_slice()) {
            let call = invoke.call.unwrap_or_default();
            let _ = (consistency(invoke.consistency), result_form(call.accept), payload(call.payload));
            let _ = idempotency_key(&call.idempotency_key, &HeaderMap::new(), &Caller::default());
        }
        let precondition = pb::Precondition { if_match: "\"12.3\"".into(), if_none_match: "*".into() };
        let precondition = damage(precondition.encode_to_vec(), &changes);
        let precondition = pb::Precondition::decode(precondition.as_slice()).ok();
        if let Ok(headers) = precondition_headers(precondition.as_ref()) {
            let _ = etag::for_write(&headers, etag::History::Original);
        }
    }

    #[test]
    fn accepted_page_and_timeout_are_within_their_limits(text in "[0-9]{0,9}[HMSmunx]?", size: u32, value: i32) {
        if let Ok(page) = first_page(String::new(), String::new(), size, value) {
            prop_assert!((1..=PAGE_ITEMS_MAX).contains(&page.limit));
        }
        let headers = HeaderMap::from_iter([(
            axum::http::header::HeaderName::from_static("grpc-timeout"),
            HeaderValue::try_from(text).unwrap(),
        )]);
        if let Ok(deadline) = deadline(&headers) {
            prop_assert!(deadline.at <= Instant::now() + Duration::from_millis(DEADLINE_MS_MAX));
        }
    }
}
