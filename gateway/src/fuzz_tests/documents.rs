//! JSON documents in the bodies of requests.

use std::collections::HashSet;

use bytes::Bytes;
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use proptest::prelude::*;

use crate::operations::call_document::InvokeDocument;
use crate::operations::object_json::{WriteDocument, WriteKind, read_object};

/// Elements of documents in any order.
fn elements() -> impl Strategy<Value = String> {
    let elements = [
        "{",
        "}",
        "[",
        "]",
        ",",
        ":",
        "\"fields\":",
        "\"payload\":",
        "\"$text\":",
        "\"$base64\":",
        "\"$delete\":",
        "\"$delete\":true}",
        "\"a\"",
        "\"b\":",
        "\"\\u0024a\"",
        "\"\\ud800\"",
        "\"/wA=\"",
        "\"",
        "true",
        "null",
        "1e999",
        "-5",
        " ",
        "é",
    ];
    prop::collection::vec(prop::sample::select(elements.to_vec()), 0..12)
        .prop_map(|elements| elements.concat())
}

fn document() -> impl Strategy<Value = String> {
    prop_oneof![
        1 => elements(),
        1 => elements().prop_map(|fields| format!("{{\"fields\":{{{fields}}}}}")),
        2 => elements().prop_map(|value| format!("{{\"fields\":{{\"a\":{value},\"b\":{{{value}}}}}}}")),
        1 => elements().prop_map(|payload| {
            format!("{{\"class\":\"A\",\"method\":\"f\",\"payload\":{payload}}}")
        }),
    ]
}

proptest! {
    #[test]
    fn accepted_document_has_valid_and_distinct_keys(body in document()) {
        let class = ClassName::parse("A").unwrap();
        let object = ObjectId::parse("b").unwrap();
        let body = Bytes::from(body);
        for kind in [WriteKind::Replace, WriteKind::Merge] {
            if let Ok(WriteDocument { fields: writes, .. }) = read_object(&body, &class, &object, kind) {
                let keys: HashSet<_> = writes.iter().map(|write| &write.key).collect();
                prop_assert_eq!(keys.len(), writes.len());
                prop_assert!(keys.into_iter().all(|key| FieldKey::parse(key).is_ok()));
                prop_assert!(kind == WriteKind::Merge || writes.iter().all(|write| write.value.is_some()));
            }
        }
        let _ = serde_json::from_slice::<InvokeDocument<'_>>(&body);
    }
}
