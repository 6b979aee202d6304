//! Messages of WebSocket clients.

#![allow(clippy::unwrap_used)]

use proptest::prelude::*;
use proptest::sample::Index;
use serde::de::IgnoredAny;

use super::client_message::{ClientMessage, ClientRequest, ID_BYTES_MAX};

/// Documents with any members of messages, some of them with a changed byte.
fn message() -> impl Strategy<Value = Vec<u8>> {
    let members = [
        r#""unsubscribe":true"#,
        r#""subscribe":{"class":"A"}"#,
        r#""subscribe":{"class":"A","object":"b","keys":"k","since":"oldest","values":true}"#,
        r#""subscribe":{"class":"A","prefix":"é","since":"AQID"}"#,
        r#""call":{"class":"A","method":"f"}"#,
        r#""call":{"class":"A","object":"b","method":"f","payload": [1e999, "\ud800", {"x": null}] }"#,
        r#""describe":{"class":"A","object":"b","version":2}"#,
        r#""wait":"AQID""#,
        r#""connect":{"class":"A","object":"b"}"#,
        r#""send":{"bytes":"/w=="}"#,
        r#""token":"a.b.c""#,
        r#""idempotency_key":"k""#,
        r#""timeout_ms":18446744073709551615"#,
    ];
    let members = prop::collection::vec(prop::sample::select(members.to_vec()), 1..3);
    let id = prop_oneof![4 => "[a-zé]{0,3}", 1 => "x{126,130}"];
    let change = prop::option::of((any::<Index>(), any::<u8>()));
    (id, members, change).prop_map(|(id, members, change)| {
        let mut bytes = format!(r#"{{"id":"{id}",{}}}"#, members.join(",")).into_bytes();
        if let Some((position, byte)) = change {
            *position.get_mut(&mut bytes) = byte;
        }
        bytes
    })
}

proptest! {
    #[test]
    fn accepted_message_has_an_id_and_valid_arguments(message in message()) {
        let ClientMessage { id, request, .. } = ClientMessage::parse(&message);
        prop_assert!(id.as_ref().is_none_or(|id| (1..=ID_BYTES_MAX).contains(&id.len())));
        prop_assert!(id.is_some() || request.is_err());
        if let Ok(ClientRequest::Call(request)) = request {
            let payload = request.call.payload;
            prop_assert!(payload.is_empty() || serde_json::from_slice::<IgnoredAny>(&payload).is_ok());
        }
    }
}
