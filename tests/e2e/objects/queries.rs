//! Queries find objects by the values of their fields, in order.

use futures::future::join_all;
use oprc_tests::grpc::{Grpc, pb};
use oprc_tests::{Class, Server, both, embedded, encode, eventually, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

both!(objects_are_found_in_order);
embedded!(
    answers_have_the_requested_fields,
    conditions_mean_what_they_say,
    cursor_of_another_index_is_rejected,
    guests_find_objects,
    lists_are_searched_by_their_elements,
    methods_and_writes_move_objects,
    times_compare_by_their_instants
);

/// An index in a manifest.
pub(crate) fn index(name: &str, fields: &[&str]) -> String {
    format!("\n[[class.index]]\nname = {name:?}\nfields = {fields:?}\n")
}

/// A condition for the prober. The operator has its name in WIT, and the value is JSON.
pub(crate) fn guest_condition(field: &str, operator: &str, value: &str) -> Value {
    json!({ "field": field, "operator": operator, "value": value })
}

pub(crate) fn grpc_condition(field: &str, operator: pb::Operator, value: &str) -> pb::Condition {
    pb::Condition {
        field: field.to_owned(),
        operator: operator.into(),
        value: value.to_owned(),
    }
}

pub(crate) async fn built(class: &Class) {
    eventually("the indexes are built", || async {
        let document = class.http.get(class.path()).send().await.expect(200).json();
        document["indexes"]
            .as_array()
            .unwrap()
            .iter()
            .all(|index| index["state"] == "ready")
            .then_some(())
    })
    .await;
}

/// One page: the ids, and the cursor of the next one.
pub(crate) async fn page(class: &Class, query: &str) -> (Vec<String>, Option<String>) {
    let page = class
        .http
        .get(format!("{}/objects?{query}", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    let id = |item: &Value| item["id"].as_str().unwrap().to_owned();
    let next = page["next"]
        .as_str()
        .map(|next| format!("&cursor={}", encode(next)));
    (
        page["items"].as_array().unwrap().iter().map(id).collect(),
        next,
    )
}

/// All objects that a query finds.
pub(crate) async fn find(
    class: &Class,
    conditions: &[&str],
    order: &str,
    limit: usize,
) -> Vec<String> {
    let mut query = format!("limit={limit}");
    query.extend(
        conditions
            .iter()
            .map(|condition| format!("&where={}", encode(condition))),
    );
    if !order.is_empty() {
        query.extend(["&order=", order]);
    }
    let (mut all, mut next) = page(class, &query).await;
    while let Some(cursor) = next {
        let (ids, following) = page(class, &(query.clone() + &cursor)).await;
        all.extend(ids);
        next = following;
    }
    all
}

async fn conditions_mean_what_they_say(server: Server) {
    for manifest in [String::new(), index("by-status", &["status"])] {
        let class = Class::deploy(&server, "Order", guests::kv(), &manifest).await;
        for (id, fields) in [
            ("a", json!({ "n": 1 })),
            ("b", json!({ "status": "done" })),
            ("c", json!({ "status": "open" })),
            ("d", json!({ "status": "paid" })),
        ] {
            class.object(id).put(&fields).send().await.expect(201);
        }
        built(&class).await;
        for limit in [1, 100] {
            assert_eq!(
                find(&class, &["status!=open"], "", limit).await,
                ["a", "b", "d"]
            );
            assert_eq!(
                find(&class, &["status!=open", "status!=null"], "-status", limit).await,
                ["d", "b"]
            );
            assert_eq!(find(&class, &["status^=\"op\""], "", limit).await, ["c"]);
        }
        let (_, cursor) = page(&class, "order=status&limit=1").await;
        let other = format!("{}/objects?where=status%3Dopen", class.path());
        let other = class.http.get(other + &cursor.unwrap());
        other.send().await.problem(Code::Invalid);

        for condition in ["status<>open", "status==open", "status = open"] {
            let path = format!("{}/objects?where={}", class.path(), encode(condition));
            class.http.get(path).send().await.problem(Code::Invalid);
        }
    }
}

async fn lists_are_searched_by_their_elements(server: Server) {
    for manifest in [String::new(), index("by-member", &["members", "n"])] {
        let class = Class::deploy(&server, "Board", guests::prober(), &manifest).await;
        for (id, fields) in [
            ("a", json!({ "n": 1, "members": ["ann", "bob", "ann"] })),
            ("b", json!({ "n": 2, "members": ["ann"] })),
            ("c", json!({ "n": 3, "members": [] })),
        ] {
            class.object(id).put(&fields).send().await.expect(201);
        }
        built(&class).await;
        assert_eq!(find(&class, &["members@=ann"], "-n", 1).await, ["b", "a"]);

        let has_ann = guest_condition("members", "has", "\"ann\"");
        for (conditions, expected) in [(json!([]), 3), (json!([has_ann]), 2)] {
            let arguments = json!([class.name, conditions]);
            let counted = class.object("a").invoke("census", arguments).await;
            assert_eq!(counted.expect(200).json(), expected);
        }

        let without_ann = json!({ "members": ["bob"] });
        class.object("a").patch(&without_ann).send().await.ok();
        assert_eq!(find(&class, &["members@=ann"], "", 1).await, ["b"]);

        for condition in ["members=ann", "members!=ann", "members^=a"] {
            let path = format!("{}/objects?where={}", class.path(), encode(condition));
            let problem = class.http.get(path).send().await.problem(Code::Invalid);
            assert!(
                problem["hint"].as_str().unwrap().contains("members@="),
                "{problem}"
            );
        }
    }
}

async fn cursor_of_another_index_is_rejected(server: Server) {
    let class = Class::deploy(&server, "Score", guests::kv(), "").await;
    for id in ["a", "b"] {
        class
            .object(id)
            .put(&json!({ "points": 1 }))
            .send()
            .await
            .expect(201);
    }
    let (_, next) = page(&class, "order=-points&limit=1").await;
    class
        .redeploy(guests::kv(), &index("by-points", &["points"]))
        .await
        .ok();
    built(&class).await;
    let path = format!("{}/objects?order=-points{}", class.path(), next.unwrap());
    class.http.get(path).send().await.problem(Code::Invalid);
}

async fn objects_are_found_in_order(server: Server) {
    let by_due = index("by-due", &["status", "due"]) + &index("by-city", &["address#/city"]);
    let class = Class::deploy(&server, "Order", guests::kv(), &by_due).await;
    let status = |n: usize| ["open", "done", "late"][n % 3];
    let put = |n: usize| {
        let fields =
            json!({ "status": status(n), "due": n, "address": { "city": format!("C{}", n / 10) } });
        class.object(format!("o{}", n * 7 % 60)).put(&fields).send()
    };
    join_all((0..60).map(put))
        .await
        .into_iter()
        .for_each(|reply| drop(reply.expect(201)));
    built(&class).await;
    let expected = |status_of: &str, from: usize, to: usize| -> Vec<String> {
        (from..to)
            .filter(|n| status(*n) == status_of)
            .map(|n| format!("o{}", n * 7 % 60))
            .collect()
    };
    for limit in [1, 7, 100] {
        assert_eq!(
            find(&class, &["status=open"], "", limit).await,
            expected("open", 0, 60)
        );
        let mut latest = expected("late", 9, 31);
        latest.reverse();
        assert_eq!(
            find(&class, &["status=late", "due>=9", "due<31"], "-due", limit).await,
            latest
        );
        let mut city = find(&class, &["address#/city=C5"], "", limit).await;
        city.sort();
        let mut of_city: Vec<_> = (50..60).map(|n| format!("o{}", n * 7 % 60)).collect();
        of_city.sort();
        assert_eq!(city, of_city);
    }
    // A page begins after the last one, wherever its objects are now.
    let (first, next) = page(&class, "where=status%3Dopen&limit=5").await;
    class
        .object(&*first[4])
        .patch(&json!({ "due": -1 }))
        .send()
        .await
        .ok();
    let (second, _) = page(
        &class,
        &format!("where=status%3Dopen&limit=5{}", next.unwrap()),
    )
    .await;
    assert_eq!([first, second].concat(), expected("open", 0, 30));

    let path = |query: &str| format!("{}/objects?{query}", class.path());
    class
        .http
        .get(path("order=status&cursor=AQJh"))
        .send()
        .await
        .problem(Code::Invalid);
    let count = |query: &str| {
        class
            .http
            .get(format!("{}/object-count{query}", class.path()))
            .send()
    };
    assert_eq!(
        count("").await.expect(200).json(),
        json!({ "count": 60, "more": false })
    );
    let late = count("?where=status%3Dlate&where=due%3E%3D9&where=due%3C31")
        .await
        .expect(200)
        .json();
    assert_eq!(late["count"], expected("late", 9, 31).len());
    check_commands(&server, &class, expected("open", 0, 60).last().unwrap()).await;
}

/// The commands count and list the open orders, and show the index.
async fn check_commands(server: &Server, class: &Class, last_open: &str) {
    let counted = server
        .cli(&["ls", &class.name, "--where", "status=open", "--count"])
        .await
        .ok();
    assert_eq!(counted.trim(), "20");
    let ls = [
        "ls",
        class.name.as_str(),
        "--where",
        "status=open",
        "--order",
        "-due",
        "--output",
        "json",
    ];
    let listed = server.cli(&ls).await.json();
    assert_eq!(listed["items"][0]["id"], last_open);
    let described = server.cli(&["class", "describe", &class.name]).await.ok();
    assert!(
        described.contains("by-due (status, due): ready"),
        "{described}"
    );
}

/// Over REST, gRPC and on the command line.
async fn answers_have_the_requested_fields(server: Server) {
    let class = Class::deploy(&server, "Task", guests::kv(), &index("by-due", &["due"])).await;
    let notes = "x".repeat(70_000);
    for due in 1..=3 {
        let fields = json!({ "due": due, "status": "open", "notes": notes });
        class
            .object(format!("t{due}"))
            .put(&fields)
            .send()
            .await
            .expect(201);
    }
    built(&class).await;
    let path = format!(
        "{}/objects?order=-due&limit=2&field=status&field=notes&field=none",
        class.path()
    );
    let listed = class.http.get(path).send().await.expect(200).json();
    let item = |id: &str| json!({ "id": id, "version": 1, "fields": { "status": "open", "notes": notes } });
    assert_eq!(listed["items"], json!([item("t3"), item("t2")]));
    let table = server
        .cli(&["ls", &class.name, "--order", "due", "--field", "status"])
        .await
        .ok();
    assert!(table.contains(r#"{"status":"open"}"#), "{table}");

    let mut objects = Grpc::to(&server).await.objects;
    let conditions = vec![grpc_condition("due", pb::Operator::Greater, "1")];
    let mut find = pb::FindRequest {
        class_name: class.name.clone(),
        conditions: conditions.clone(),
        order: "-due".to_owned(),
        fields: vec!["status".to_owned(), "notes".to_owned()],
        page_size: 1,
        ..pb::FindRequest::default()
    };
    for id in ["t3", "t2"] {
        let page = objects.find(find.clone()).await.unwrap().into_inner();
        let [object] = &page.objects[..] else {
            panic!("a page of one object: {page:?}")
        };
        assert_eq!(
            (object.id.as_str(), object.state.as_ref().unwrap().version),
            (id, 1)
        );
        assert_eq!(
            (object.fields[0].key.as_str(), &object.fields[0].value[..]),
            ("status", &b"\"open\""[..])
        );
        assert_eq!(object.fields[1].value, json!(notes).to_string().as_bytes());
        find.cursor = page.next;
    }
    assert_eq!(find.cursor, "", "it was the last page");
    let count = pb::CountRequest {
        class_name: class.name.clone(),
        conditions,
        ..pb::CountRequest::default()
    };
    let counted = objects.count(count).await.unwrap().into_inner();
    assert_eq!((counted.count, counted.more), (2, false));
    for wrong in [
        pb::FindRequest {
            cursor: "x".to_owned(),
            ..find.clone()
        },
        pb::FindRequest {
            conditions: vec![grpc_condition("due", pb::Operator::Greater, "1"); 17],
            ..find.clone()
        },
        pb::FindRequest {
            page_size: 1001,
            ..find.clone()
        },
    ] {
        assert_eq!(
            objects.find(wrong).await.unwrap_err().code(),
            tonic::Code::InvalidArgument
        );
    }
}

/// A function, and a method that writes, whose inputs are recorded.
async fn guests_find_objects(server: Server) {
    let class = Class::deploy(&server, "Sum", guests::prober(), &index("by-n", &["n"])).await;
    for n in 1..=9 {
        class
            .object(format!("s{n}"))
            .invoke("add", json!({ "by": n }))
            .await
            .expect(200);
    }
    built(&class).await;
    let arguments = |conditions: &[Value], limit: u32| json!({ "class": class.name, "conditions": conditions, "order": "-n", "field": "n", "limit": limit });
    let expected: Vec<_> = (3..=9)
        .rev()
        .map(|n| json!([format!("s{n}"), n.to_string()]))
        .collect();
    for limit in [1, 2, 1000] {
        let search = arguments(&[guest_condition("n", "greater", "2")], limit);
        let found = class
            .function("search")
            .json(&search)
            .send()
            .await
            .expect(200)
            .json();
        assert_eq!(found, json!(expected), "limit {limit}");
        assert_eq!(
            class
                .object("s1")
                .invoke("search", search)
                .await
                .expect(200)
                .json(),
            found
        );
    }
    for (wrong, expected) in [
        (
            arguments(&[guest_condition("n", "equal", "two")], 5),
            "not JSON",
        ),
        (arguments(&[], 1001), "allowed is 1 to 1000"),
    ] {
        let problem = class
            .function("search")
            .json(&wrong)
            .send()
            .await
            .problem(Code::Invalid);
        assert!(
            problem["detail"].as_str().unwrap().contains(expected),
            "{problem}"
        );
    }
}

async fn methods_and_writes_move_objects(server: Server) {
    let settings = "atomic = [\"transfer\"]\n";
    let class = Class::deploy(&server, "Account", guests::account(), settings).await;
    for (id, amount) in [("a", 5), ("b", 20), ("c", 10), ("d", 1)] {
        class
            .object(id)
            .invoke("deposit", json!({ "amount": amount }))
            .await
            .expect(200);
    }
    let indexed = settings.to_owned() + &index("by-balance", &["balance"]);
    class
        .redeploy(guests::account(), &indexed)
        .await
        .expect(201);
    built(&class).await;
    let richest = || find(&class, &[], "-balance", 100);
    assert_eq!(richest().await, ["b", "c", "a", "d"]);
    class
        .object("b")
        .invoke("transfer", json!({ "to": "d", "amount": 17 }))
        .await
        .expect(200);
    assert_eq!(richest().await, ["d", "c", "a", "b"]);
    class
        .object("d")
        .invoke("withdraw", json!({ "amount": 99 }))
        .await
        .problem(Code::FunctionError);
    class.object("c").delete().send().await.expect(204);
    class
        .object("a")
        .put(&json!({ "balance": 30 }))
        .send()
        .await
        .expect(200);
    assert_eq!(richest().await, ["a", "d", "b"]);
    class
        .object("a")
        .field("DELETE", "balance")
        .send()
        .await
        .expect(204);
    assert_eq!(richest().await, ["d", "b", "a"]);
    assert_eq!(find(&class, &["balance=null"], "", 100).await, ["a"]);
}

async fn times_compare_by_their_instants(server: Server) {
    let by_due = index("by-due", &["due"]);
    let class = Class::deploy(&server, "Timed", guests::kv(), &by_due).await;
    let put = |id: &str, due: &str| {
        class
            .object(id)
            .put(&json!({ "due": due, "status": "open" }))
            .send()
    };
    put("a", "2026-12-24T19:00:00+02:00").await.expect(201);
    put("b", "2026-12-24T18:00:00Z").await.expect(201);
    put("c", "2026-12-24T18:00:00.5Z").await.expect(201);
    built(&class).await;
    assert_eq!(
        find(&class, &[], "due", 2).await,
        ["c", "b", "a"],
        "these are texts"
    );
    class
        .redeploy(guests::kv(), &(by_due + "times = [\"due\"]\n"))
        .await
        .expect(201);
    built(&class).await;
    put("d", "2026-12-24T14:00:00-05:00").await.expect(201);
    put("e", "soon").await.expect(201);
    assert_eq!(find(&class, &[], "due", 2).await, ["e", "a", "b", "c", "d"]);
    assert_eq!(
        find(&class, &["due=2026-12-24T19:00:00.000+01:00"], "", 2).await,
        ["b"]
    );
    let later = "due>2026-12-24T20:00:00+02:00";
    assert_eq!(
        find(&class, &[later, "due<2026-12-25"], "-due", 1).await,
        ["d", "c"]
    );
    assert_eq!(
        find(&class, &[later, "status=open"], "-due", 1).await,
        ["d", "c"],
        "this is a scan"
    );
    let described = server.cli(&["class", "describe", &class.name]).await.ok();
    assert!(
        described.contains("by-due (due; times: due): ready"),
        "{described}"
    );
}
