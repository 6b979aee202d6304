//! Queries without an index scan a limited number of objects.

use futures::future::join_all;
use oprc_tests::grpc::{Grpc, pb};
use oprc_tests::{Class, Kind, Server, embedded, guests, run_on};
use oprc_types::error::Code;
use oprc_types::limits::SCAN_OBJECTS_MAX;
use serde_json::json;

use crate::objects::queries::{built, find, grpc_condition, guest_condition, index, page};

embedded!(few_objects_are_found_without_an_index);

/// Over REST, gRPC, on the command line and from a guest.
async fn few_objects_are_found_without_an_index(server: Server) {
    let class = Class::deploy(&server, "Scanned", guests::prober(), "").await;
    let put = |n: usize| {
        class
            .object(format!("o{n}"))
            .put(&json!({ "n": n, "even": n.is_multiple_of(2) }))
            .send()
    };
    join_all((0..30).map(put))
        .await
        .into_iter()
        .for_each(|reply| drop(reply.expect(201)));
    let conditions = ["even=true", "n>4"];
    let expected: Vec<_> = (3..15).rev().map(|half| format!("o{}", 2 * half)).collect();
    assert_eq!(find(&class, &conditions, "-n", 5).await, expected);
    let ls = ["ls", class.name.as_str(), "--count"];
    assert_eq!(server.cli(&ls).await.ok().trim(), "30");
    assert_eq!(
        server
            .cli(&[&ls[..], &["--where", "n<7"]].concat())
            .await
            .ok()
            .trim(),
        "7"
    );
    let request = pb::FindRequest {
        class_name: class.name.clone(),
        conditions: vec![
            grpc_condition("even", pb::Operator::Equal, "true"),
            grpc_condition("n", pb::Operator::Greater, "4"),
        ],
        order: "-n".to_owned(),
        ..pb::FindRequest::default()
    };
    let found = Grpc::to(&server)
        .await
        .objects
        .find(request)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        found
            .objects
            .into_iter()
            .map(|object| object.id)
            .collect::<Vec<_>>(),
        expected
    );
    let last = guest_condition("n", "greater", "27");
    let search = json!({ "class": class.name, "conditions": [last], "order": "-n", "field": "n", "limit": 1 });
    let found = class
        .function("search")
        .json(&search)
        .send()
        .await
        .expect(200)
        .json();
    assert_eq!(found, json!([["o29", "29"], ["o28", "28"]]));

    // The cursor of a scan is that of the index which the query needs.
    let query = "where=even%3Dtrue&order=-n&limit=5";
    let (_, next) = page(&class, query).await;
    class
        .redeploy(guests::prober(), &index("by-n", &["even", "-n"]))
        .await
        .expect(201);
    built(&class).await;
    assert_eq!(
        page(&class, &format!("{query}{}", next.unwrap())).await.0,
        expected[5..10]
    );
}

#[test]
fn scan_of_too_many_objects_names_the_index_to_declare() {
    run_on(Kind::Apart, |server| async move {
        let grid = "grid = { partitions = 1, replicas = 1 }\n";
        let class = Class::deploy(&server, "Grown", guests::prober(), grid).await;
        let put = |n: &usize| class.object(format!("o{n}")).put(&json!({ "n": n })).send();
        let ids: Vec<usize> = (0..SCAN_OBJECTS_MAX).collect();
        for some in ids.chunks(25) {
            join_all(some.iter().map(put))
                .await
                .into_iter()
                .for_each(|reply| drop(reply.expect(201)));
        }
        assert_eq!(find(&class, &["n<2"], "", 5).await, ["o0", "o1"]);
        put(&SCAN_OBJECTS_MAX).await.expect(201);
        let first = guest_condition("n", "less", "2");
        let search = json!({ "class": class.name, "conditions": [first], "order": "", "field": "n", "limit": 5 });
        let of_client = |route: &str| {
            class
                .http
                .get(format!("{}/{route}?where=n%3C2", class.path()))
        };
        for (request, code) in [
            (of_client("objects"), Code::Invalid),
            (of_client("object-count"), Code::Invalid),
            (class.function("search").json(&search), Code::MissingIndex),
        ] {
            let problem = request.send().await.problem(code);
            assert!(
                problem["detail"]
                    .as_str()
                    .unwrap()
                    .contains("no index for this query"),
                "{problem}"
            );
            assert!(
                problem["hint"]
                    .as_str()
                    .unwrap()
                    .ends_with("\nfields = [\"n\"]"),
                "{problem}"
            );
        }
        // The command line walks the class instead.
        let found = server.cli(&["ls", &class.name, "--where", "n=1000"]).await;
        assert_eq!(found.ok(), "id     version\no1000  1\n");
    });
}
