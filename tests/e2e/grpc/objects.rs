//! Reads, writes and listings of objects by gRPC. REST sees the same fields and etags.

use futures::{StreamExt as _, TryStreamExt as _};
use oprc_tests::grpc::pb;
use oprc_tests::grpc::{Grpc, problem_of};
use oprc_tests::{Class, Server, embedded, eventually, guests};
use oprc_types::limits::OBJECT_ID_BYTES_MAX;
use serde_json::json;
use tonic::{Code, Status};

embedded!(objects, preconditions, fields, listings);

fn field(key: &str, value: &[u8]) -> pb::Field {
    pb::Field {
        key: key.to_owned(),
        value: value.to_vec(),
    }
}

fn get(class: &Class, object: &str) -> pb::GetRequest {
    pb::GetRequest {
        class_name: class.name.clone(),
        object: object.to_owned(),
        ..pb::GetRequest::default()
    }
}

fn put(
    class: &Class,
    object: &str,
    fields: Vec<pb::Field>,
    options: Option<pb::WriteOptions>,
) -> pb::PutRequest {
    pb::PutRequest {
        class_name: class.name.clone(),
        object: object.to_owned(),
        fields,
        options,
    }
}

async fn objects(server: Server) {
    let class = Class::deploy(&server, "Kept", guests::counter(), "").await;
    let mut objects = Grpc::to(&server).await.objects;
    let absent = objects.get(get(&class, "o")).await.unwrap_err();
    assert_eq!(
        (absent.code(), problem_of(&absent).code.as_str()),
        (Code::NotFound, "not-found")
    );
    let fields = vec![field("a", b"1"), field("b", b"\xff\x00"), field("c", b"")];
    let made = objects
        .put(put(&class, "o", fields.clone(), None))
        .await
        .unwrap()
        .into_inner()
        .result
        .unwrap();
    assert!(made.created && !made.replayed);
    let found = objects.get(get(&class, "o")).await.unwrap().into_inner();
    assert_eq!((found.fields, found.state), (fields, made.state));
    assert_eq!(
        class.object("o").get().await.etag(),
        found_etag(&mut objects, &class).await
    );
    let class_name = class.name.clone();
    let object = "o".to_owned();
    let patch = pb::PatchRequest {
        class_name: class_name.clone(),
        object: object.clone(),
        set: vec![field("a", b"2"), field("d", b"4")],
        delete: vec!["b".to_owned(), "never".to_owned()],
        options: None,
    };
    let changed = objects
        .patch(patch.clone())
        .await
        .unwrap()
        .into_inner()
        .result
        .unwrap();
    assert_eq!(
        (changed.created, changed.state.unwrap().version),
        (false, 2)
    );
    assert_eq!(
        class.object("o").fields().await,
        json!({ "a": 2, "c": { "$text": "" }, "d": 4 })
    );
    let twice = pb::PatchRequest {
        delete: vec!["a".to_owned()],
        ..patch
    };
    assert_eq!(
        objects.patch(twice).await.unwrap_err().code(),
        Code::InvalidArgument
    );
    let delete = pb::DeleteRequest {
        class_name,
        object,
        options: None,
        erase: false,
    };
    let gone = objects
        .delete(delete.clone())
        .await
        .unwrap()
        .into_inner()
        .result
        .unwrap();
    assert_eq!(gone.state, None);
    assert_eq!(
        objects.delete(delete.clone()).await.unwrap_err().code(),
        Code::NotFound
    );
    // An erasure needs no object.
    let erase = pb::DeleteRequest {
        erase: true,
        ..delete
    };
    objects.delete(erase).await.unwrap();
}

async fn found_etag(
    objects: &mut pb::object_service_client::ObjectServiceClient<tonic::transport::Channel>,
    class: &Class,
) -> String {
    objects
        .get(get(class, "o"))
        .await
        .unwrap()
        .into_inner()
        .state
        .unwrap()
        .etag
}

async fn preconditions(server: Server) {
    let class = Class::deploy(&server, "Only", guests::counter(), "").await;
    let mut objects = Grpc::to(&server).await.objects;
    let only = |if_match: &str, if_none_match: &str| {
        let precondition = pb::Precondition {
            if_match: if_match.to_owned(),
            if_none_match: if_none_match.to_owned(),
        };
        Some(pb::WriteOptions {
            precondition: Some(precondition),
            ..pb::WriteOptions::default()
        })
    };
    let refused = |status: Status| {
        assert_eq!(
            (status.code(), problem_of(&status).code.as_str()),
            (Code::FailedPrecondition, "version-mismatch")
        );
    };
    refused(
        objects
            .put(put(&class, "o", vec![], only("*", "")))
            .await
            .unwrap_err(),
    );
    objects
        .put(put(&class, "o", vec![field("n", b"1")], only("", "*")))
        .await
        .unwrap();
    refused(
        objects
            .put(put(&class, "o", vec![], only("", "*")))
            .await
            .unwrap_err(),
    );
    let etag = found_etag(&mut objects, &class).await;
    class
        .object("o")
        .patch(&json!({ "n": 2 }))
        .header("if-match", &etag)
        .send()
        .await
        .expect(200);
    refused(
        objects
            .put(put(&class, "o", vec![], only(&etag, "")))
            .await
            .unwrap_err(),
    );
    let etag = found_etag(&mut objects, &class).await;
    objects
        .put(put(&class, "o", vec![field("n", b"3")], only(&etag, "")))
        .await
        .unwrap();
    let malformed = objects
        .put(put(&class, "o", vec![], only("5.1", "")))
        .await
        .unwrap_err();
    assert_eq!(malformed.code(), Code::InvalidArgument);
    // a read does not send a version that the client has
    let etag = found_etag(&mut objects, &class).await;
    let precondition = pb::Precondition {
        if_none_match: etag,
        ..pb::Precondition::default()
    };
    let seen = pb::GetRequest {
        precondition: Some(precondition),
        ..get(&class, "o")
    };
    let seen = objects.get(seen).await.unwrap().into_inner();
    assert!(seen.not_modified && seen.fields.is_empty());
}

async fn fields(server: Server) {
    let class = Class::deploy(&server, "Field", guests::counter(), "").await;
    let mut objects = Grpc::to(&server).await.objects;
    let put = pb::PutFieldRequest {
        class_name: class.name.clone(),
        object: "o".to_owned(),
        key: "a/b".to_owned(),
        value: vec![0, 1, 0xff],
        options: Some(pb::WriteOptions {
            idempotency_key: "once".to_owned(),
            ..pb::WriteOptions::default()
        }),
    };
    let made = objects
        .put_field(put.clone())
        .await
        .unwrap()
        .into_inner()
        .result
        .unwrap();
    assert_eq!((made.created, made.invocation_id.as_str()), (true, "once"));
    assert!(
        objects
            .put_field(put)
            .await
            .unwrap()
            .into_inner()
            .result
            .unwrap()
            .replayed
    );
    let get = pb::GetFieldRequest {
        class_name: class.name.clone(),
        object: "o".to_owned(),
        key: "a/b".to_owned(),
        consistency: pb::Consistency::Stale as i32,
        precondition: None,
    };
    let stale = eventually("a replica has it", || async {
        objects
            .clone()
            .get_field(get.clone())
            .await
            .ok()
            .map(tonic::Response::into_inner)
    })
    .await;
    assert_eq!(stale.value, [0, 1, 0xff]);
    let delete = pb::DeleteFieldRequest {
        class_name: class.name.clone(),
        object: "o".to_owned(),
        key: "a/b".to_owned(),
        options: None,
    };
    objects.delete_field(delete.clone()).await.unwrap();
    let gone = objects.delete_field(delete).await.unwrap_err();
    let problem = problem_of(&gone);
    assert_eq!(
        (gone.code(), problem.operation.as_str()),
        (Code::NotFound, "write")
    );
    assert_eq!(problem.subject, format!("{}/o", class.name));
}

async fn listings(server: Server) {
    let class = Class::deploy(&server, "Many", guests::counter(), "").await;
    let mut objects = Grpc::to(&server).await.objects;
    let fields: Vec<_> = (0..25).map(|n| field(&format!("k{n:02}"), b"1")).collect();
    for n in 0..25 {
        objects
            .put(put(&class, &format!("o{n:02}"), fields.clone(), None))
            .await
            .unwrap();
    }
    let list = pb::ListRequest {
        class_name: class.name.clone(),
        page_size: 10,
        ..pb::ListRequest::default()
    };
    let pages: Vec<_> = objects
        .list(list.clone())
        .await
        .unwrap()
        .into_inner()
        .try_collect()
        .await
        .unwrap();
    assert_eq!(
        pages
            .iter()
            .map(|page| page.objects.len())
            .collect::<Vec<_>>(),
        [10, 10, 5]
    );
    let ids: Vec<_> = pages
        .iter()
        .flat_map(|page| &page.objects)
        .map(|object| object.id.clone())
        .collect();
    assert_eq!(ids, (0..25).map(|n| format!("o{n:02}")).collect::<Vec<_>>());
    assert!(
        pages
            .iter()
            .flat_map(|page| &page.objects)
            .all(|object| object.state.as_ref().unwrap().version == 1)
    );
    let some = pb::ListRequest {
        prefix: "o1".to_owned(),
        after: "o14".to_owned(),
        ..list.clone()
    };
    let some: Vec<_> = objects
        .list(some)
        .await
        .unwrap()
        .into_inner()
        .try_collect()
        .await
        .unwrap();
    assert_eq!(
        some.iter()
            .map(|page| page.objects.len())
            .collect::<Vec<_>>(),
        [5]
    );
    check_field_listing(&mut objects, &class, &fields).await;
    // the gateway sends the text to every partition, so a large one would take many times its size
    for (bytes, is_allowed) in [
        (OBJECT_ID_BYTES_MAX, true),
        (OBJECT_ID_BYTES_MAX + 1, false),
        (64 * 1024, false),
    ] {
        let list = pb::ListRequest {
            after: "p".repeat(bytes),
            ..list.clone()
        };
        let pages: Result<Vec<_>, _> = match objects.list(list).await {
            Ok(response) => response.into_inner().try_collect().await,
            Err(status) => Err(status),
        };
        assert_eq!(
            pages.map(drop).map_err(|status| status.code()),
            if is_allowed {
                Ok(())
            } else {
                Err(Code::InvalidArgument)
            }
        );
    }
    let large = pb::ListRequest {
        page_size: 1001,
        ..list
    };
    assert_eq!(
        objects.list(large).await.unwrap_err().code(),
        Code::InvalidArgument
    );
}

/// Lists the fields of the object `o00`, and of one that does not exist.
async fn check_field_listing(
    objects: &mut pb::object_service_client::ObjectServiceClient<tonic::transport::Channel>,
    class: &Class,
    fields: &[pb::Field],
) {
    let of_one = pb::ListFieldsRequest {
        class_name: class.name.clone(),
        object: "o00".to_owned(),
        page_size: 10,
        ..pb::ListFieldsRequest::default()
    };
    let pages: Vec<_> = objects
        .list_fields(of_one.clone())
        .await
        .unwrap()
        .into_inner()
        .try_collect()
        .await
        .unwrap();
    let listed: Vec<_> = pages.into_iter().flat_map(|page| page.fields).collect();
    assert_eq!(listed, fields);
    let absent = pb::ListFieldsRequest {
        object: "none".to_owned(),
        ..of_one
    };
    let mut stream = objects.list_fields(absent).await.unwrap().into_inner();
    let refused = stream.next().await.unwrap().unwrap_err();
    assert_eq!(
        (refused.code(), problem_of(&refused).operation.as_str()),
        (Code::NotFound, "list fields of")
    );
}
