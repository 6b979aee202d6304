//! Class `C` is purged and deployed again, while code and requests of the purged class are still
//! under way.

#![allow(clippy::unwrap_used)]

use crate::tests::support::call;
use bytes::Bytes;
use oprc_odgm::{AsyncInvocation, Message};
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, Digest, FieldKey, MethodName, NodeId, ObjectId};
use oprc_types::limits::MIB_U64;
use oprc_types::wire::{
    AuditedOperation, FieldWrite, HandleHttp, Invoke, ListObjects, ListWork, ReadField, WorkFilter,
    WriteObject,
};
use oprc_wasm::journal::Answer;
use oprc_wasm::{BucketWrite, CallContext, Callee, ObjectAccess as _, ObjectRead, PageRange};

use super::object_locks::partition_of;
use super::test_host::{TestHost, deploy, soon};
use crate::guest::function_access::FunctionAccess;
use crate::invocations::RunningInvocations;
use crate::requests::class_http::handle_http;
use crate::requests::invoke::invoke;
use crate::requests::read_object::{list_objects, read_field};
use crate::requests::response_streams::ResponseStreams;
use crate::requests::work;
use crate::requests::write_object::write_object;
use crate::turn::request::TurnRequest;

fn name() -> ClassName {
    ClassName::parse("C").unwrap()
}

fn object() -> ObjectId {
    ObjectId::parse("o").unwrap()
}

fn deployed(host: &TestHost) -> Class {
    host.turns.locator.catalog().class("C").unwrap().clone()
}

/// A write of the field `secret` of `C/o`.
fn write_of(class_id: ClassId) -> WriteObject {
    WriteObject {
        class: "C".into(),
        object: "o".into(),
        fields: vec![FieldWrite {
            key: "secret".into(),
            value: Some("1".into()),
        }],
        invocation: format!("write-{class_id}"),
        class_id,
        ..WriteObject::default()
    }
}

/// Purges `C` and deploys it again, with the object `o`. Returns the purged class.
async fn replace_class(host: &TestHost) -> Class {
    let old = deployed(host);
    let operation = AuditedOperation::default();
    let catalog = host.odgm.catalog();
    catalog
        .purge(&name(), false, None, &operation)
        .await
        .unwrap();
    deploy(&host.odgm, Digest::from_bytes(&old.digest).unwrap()).await;
    let write = write_of(deployed(host).id);
    write_object(&host.turns, write, soon()).await.unwrap();
    old
}

fn code<T>(result: Result<T, Problem>) -> Option<Code> {
    result.err().map(|problem| problem.kind())
}

#[tokio::test(flavor = "multi_thread")]
async fn running_code_of_a_purged_class_cannot_use_the_next_class() {
    let host = TestHost::new().await;
    let old = replace_class(&host).await;
    let context = |class_id| CallContext {
        class_id,
        ..call("C", "m").unwrap()
    };
    let mut access = FunctionAccess::new(host.turns.guests.objects.clone(), false);
    let key = FieldKey::parse("secret").unwrap();
    let field = || ObjectRead::Field(object(), key.clone());
    let current = context(deployed(&host).id);
    let answer = access.read(&current, &name(), field(), soon()).await;
    assert!(matches!(answer, Ok(Answer::Field(field)) if field.value.is_some()));

    let purged = context(old.id);
    let list = ObjectRead::List(PageRange {
        prefix: String::new(),
        after: String::new(),
        limit: 1,
    });
    let callee = Callee {
        class: name(),
        object: Some(object()),
        method: MethodName::parse("other").unwrap(),
        payload: Bytes::new(),
        is_as_caller: false,
    };
    let read = PageRange {
        prefix: String::new(),
        after: String::new(),
        limit: 1,
    };
    let write = BucketWrite {
        object: object(),
        fields: write_of(old.id).fields,
        precondition: None,
    };
    let codes = [
        code(access.read(&purged, &name(), field(), soon()).await),
        code(access.read(&purged, &name(), list, soon()).await),
        code(access.call(&purged, callee, soon()).await),
        code(access.read_bucket(&purged, object(), read, soon()).await),
        code(access.write_bucket(&purged, write, soon()).await),
    ];
    assert_eq!(codes, [Some(Code::Conflict); 5]);
    host.odgm.shutdown().await;
}

/// Such requests come from a host that has not learned of the purge.
#[tokio::test(flavor = "multi_thread")]
async fn request_for_a_purged_class_does_not_reach_the_next_class() {
    let host = TestHost::new().await;
    let old = replace_class(&host).await;
    let new = deployed(&host);
    let turns = &host.turns;
    let location = turns.locator.locate(&name(), &object()).unwrap();
    for (class_id, expected) in [
        (old.id, Some(Code::NotFound)),
        (new.id, None),
        (ClassId::NONE, None),
    ] {
        let method = Invoke {
            class: "C".into(),
            object: Some("o".into()),
            method: "value".into(),
            class_id,
            ..Invoke::default()
        };
        let read = ReadField {
            class: "C".into(),
            object: "o".into(),
            key: "secret".into(),
            class_id,
            ..ReadField::default()
        };
        let list = ListObjects {
            class: "C".into(),
            partition: location.partition.id(),
            limit: 1,
            class_id,
            ..ListObjects::default()
        };
        let codes = [
            code(invoke(turns, method, soon()).await),
            code(read_field(turns, &read, soon()).await),
            code(list_objects(turns, &list, soon()).await),
            code(write_object(turns, write_of(class_id), soon()).await),
        ];
        assert_eq!(codes, [expected; 4], "class {class_id}");
    }
    host.odgm.shutdown().await;
}

/// A gateway that has not learned of the purge adds the cookies of the purged class.
#[tokio::test(flavor = "multi_thread")]
async fn http_request_for_a_purged_class_does_not_reach_the_next_class() {
    let host = TestHost::new().await;
    let old = replace_class(&host).await;
    let request = HandleHttp {
        class: "C".into(),
        class_id: old.id,
        ..HandleHttp::default()
    };
    let streams = ResponseStreams::new(
        NodeId(1),
        crate::executor::unbound_calls::UnboundCalls::default(),
    );
    let handled = handle_http(&host.turns, &streams, request, soon()).await;
    let problem = handled.err().unwrap();
    assert!(problem.detail.contains("was purged"), "{problem}");
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn turn_that_waits_during_a_purge_does_not_run_in_the_next_class() {
    let host = TestHost::new().await;
    let class = name();
    let object = object();
    let write = write_of(ClassId::NONE);
    let request = TurnRequest::write(&class, &object, &write, soon());
    let queued = host.turns.queue(&request, None).await.unwrap();
    replace_class(&host).await;
    let outcome = host.turns.run(&request, queued).await;
    assert_eq!(code(outcome), Some(Code::NotFound));
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn object_lock_of_a_purged_class_is_not_loaded_with_the_next_configuration() {
    let host = TestHost::new().await;
    let old = replace_class(&host).await;
    let loaded = host.classes.load_revision(&name(), &old, &[]).await;
    assert_eq!(code(loaded), Some(Code::NotFound));
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn listing_skips_pages_of_hidden_messages() {
    let host = TestHost::new().await;
    let partition = partition_of(&host, &object());
    let enqueue = async |invocation: &str| {
        let call = AsyncInvocation {
            class: deployed(&host).id,
            invocation: invocation.into(),
            ..AsyncInvocation::default()
        };
        let message = Message {
            class: "C".into(),
            object: "o".into(),
            async_invocation: Some(call),
            ..Message::default()
        };
        let enqueued = partition.enqueue_invocation(message, 10, MIB_U64);
        enqueued.await.unwrap();
    };
    enqueue("old-1").await;
    enqueue("old-2").await;
    replace_class(&host).await;
    enqueue("new").await;
    let list = ListWork {
        filter: WorkFilter {
            class: "C".into(),
            ..WorkFilter::default()
        },
        partition: partition.id(),
        limit: 1,
        ..ListWork::default()
    };
    let running = RunningInvocations::default();
    let page = work::list(&host.turns, &running, &list, soon()).await;
    assert_eq!(page.unwrap().items[0].invocation, "new");
    host.odgm.shutdown().await;
}
