//! The host reads a limited amount of old values for one change.

#![allow(clippy::unwrap_used)]

use std::ops::Range;

use bytes::Bytes;
use oprc_types::error::Code;
use oprc_types::id::Digest;
use oprc_types::limits::{MIB, WRITE_KEYS};
use oprc_types::manifest::Manifest;
use oprc_types::wire::{FieldWrite, WriteMode, WriteObject};

use super::test_host::{COMPONENT, TestHost, deploy_with, soon};
use crate::requests::write_object::write_object;

/// Sets the fields with these numbers to `value`, or deletes them.
pub(super) async fn write(
    host: &TestHost,
    mode: WriteMode,
    numbers: Range<u64>,
    value: Option<Bytes>,
) -> Result<(), Code> {
    let field = |number| FieldWrite {
        key: format!("k{number}"),
        value: value.clone(),
    };
    let write = WriteObject {
        class: "C".into(),
        object: "o".into(),
        mode: mode as i32,
        fields: numbers.map(field).collect(),
        revision: host.revision,
        ..WriteObject::default()
    };
    let written = write_object(&host.turns, write, soon()).await;
    written.map(drop).map_err(|problem| problem.kind())
}

/// Writes `count` fields of 1 MiB.
pub(super) async fn fill(host: &TestHost, count: u64) {
    let value = Bytes::from(vec![0; MIB]);
    for first in (0..count).step_by(6) {
        let numbers = first..count.min(first + 6);
        let written = write(host, WriteMode::Merge, numbers, Some(value.clone()));
        written.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn triggers_read_each_deleted_field_once_and_within_a_limit() {
    let mut host = TestHost::new().await;
    let trigger = "[[class.trigger]]\non = [\"delete\"]\nfield = \"*\"\ncall = { class = \"C\", method = \"other\" }\n";
    let manifest = Manifest::parse(&trigger.repeat(2)).unwrap();
    let digest = Digest::of(&wat::parse_str(COMPONENT).unwrap());
    host.revision = deploy_with(&host.odgm, digest, manifest).await;
    fill(&host, 129).await; // one more than the triggers read
    let delete = || write(&host, WriteMode::Delete, 0..0, None);
    assert_eq!(delete().await, Err(Code::WriteLimit));
    let by_keys = write(&host, WriteMode::Merge, 0..129, None).await;
    assert_eq!(by_keys, Err(Code::WriteLimit));
    write(&host, WriteMode::Merge, 128..129, None)
        .await
        .unwrap();
    assert_eq!(delete().await, Ok(()));
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn direct_write_checks_a_limited_number_of_deleted_fields() {
    let host = TestHost::new().await;
    fill(&host, 17).await; // one more than the host checks
    let absent = 100..101 + WRITE_KEYS.default;
    let too_many = write(&host, WriteMode::Merge, absent, None).await;
    assert_eq!(too_many, Err(Code::WriteLimit));
    // this mode shows whether the host has looked for the absent field 17
    let delete = |numbers| write(&host, WriteMode::DeleteField, numbers, None);
    assert_eq!(delete(1..18).await, Err(Code::NotFound));
    assert_eq!(delete(0..18).await, Ok(()));
    host.odgm.shutdown().await;
}
