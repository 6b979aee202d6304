//! Two teams on one cluster: the code that one team deploys reaches nothing of the other, and
//! nothing outside the cluster that its key does not name.

use oprc_tests::{Class, Http, Kind, Server, embedded, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::access::authorization::{closed, key};
use crate::objects::queries::{built, guest_condition, index};

/// Opens the prober's methods, so that only the rule under test can deny a call of another team.
const PUBLIC: &str = "allow.methods = ['add', 'circumstances-of-call', 'value']\n";

/// The cluster of two teams, whose classes begin with `Red` and `Blue`.
struct Teams {
    server: Server,
    root: Http,
    red: Http,
    /// A class of the other team, with the object `payroll`.
    payroll: Class,
}

impl Teams {
    async fn new(kind: Kind, more_for_red: &[&str]) -> Self {
        let (server, root) = closed(kind).await;
        let blue = team_key(&root, "Blue", &[]).await;
        let red = team_key(&root, "Red", more_for_red).await;
        let payroll = Class::deploy(&blue, "Blue", guests::prober(), PUBLIC).await;
        payroll
            .object("payroll")
            .invoke("add", json!({ "by": 7 }))
            .await
            .expect(200);
        Self {
            server,
            root,
            red,
            payroll,
        }
    }

    /// The payroll as it was, and without any message that came from the other team.
    async fn assert_untouched(&self) {
        let payroll = self.payroll.through(&self.root);
        assert_eq!(payroll.object("payroll").fields().await, json!({ "n": 7 }));
        let letters = self
            .root
            .get(format!("{}/work?state=dead-letter", payroll.path()))
            .send()
            .await
            .expect(200);
        assert_eq!(letters.json()["items"], json!([]));
    }
}

/// The key of a team: it deploys and uses the classes that begin with the team's name.
pub(crate) async fn team_key(root: &Http, team: &str, more: &[&str]) -> Http {
    let own = ["deploy", "write", "read"].map(|action| format!("{action}:{team}*"));
    let more = more.iter().map(|&scope| scope.to_owned());
    key(root, &own.into_iter().chain(more).collect::<Vec<_>>())
        .await
        .1
}

/// The arguments of the calling guest's methods.
fn call(class: &Class, method: &str) -> Value {
    let payload = if method == "add" { r#"{"by": 1}"# } else { "" };
    json!({ "class": class.name, "id": "payroll", "method": method, "payload": payload })
}

async fn code_of_one_team_reaches_nothing_of_the_other(kind: Kind) {
    let teams = Teams::new(kind, &[]).await;
    let _logs_on_panic = teams.server.show_logs_on_panic();
    let Teams { red, payroll, .. } = &teams;
    let caller = Class::deploy(
        red,
        "Red",
        guests::caller(),
        "readonly = [\"peek\"]\natomic = [\"ask-only\"]",
    )
    .await;
    for method in ["ask", "ask-only", "peek"] {
        let result = caller
            .object("o")
            .invoke(method, call(payroll, "add"))
            .await
            .expect(200)
            .json();
        assert_eq!(result, "denied", "{method}");
    }
    let function = json!({ "class": payroll.name, "function": "generation", "payload": "" });
    assert_eq!(
        caller
            .object("o")
            .invoke("ask-function", function)
            .await
            .expect(200)
            .json(),
        "denied"
    );
    // what does not exist gets the same answer as what does
    let absent = Class {
        name: "BlueAbsent".to_owned(),
        ..payroll.clone()
    };
    assert_eq!(
        caller
            .object("o")
            .invoke("ask", call(&absent, "add"))
            .await
            .json(),
        "denied"
    );

    let prober = Class::deploy(red, "Red", guests::prober(), "").await;
    let field = json!({ "class": payroll.name, "id": "payroll", "key": "n" });
    let page = json!({ "class": payroll.name, "prefix": "", "after": "", "limit": 9 });
    let search =
        json!({ "class": payroll.name, "conditions": [], "order": "n", "field": "n", "limit": 9 });
    for (method, arguments) in [("peek", field), ("roll-call", page), ("search", search)] {
        let denied = prober
            .object("o")
            .invoke(method, arguments.clone())
            .await
            .problem(Code::Denied);
        let detail = denied["detail"].as_str().unwrap();
        assert!(
            detail.contains(&payroll.name) && detail.contains("key that deployed"),
            "{detail}"
        );
    }

    let mailer = Class::deploy(red, "Red", guests::mailer(), "").await;
    let post = json!({ "class": payroll.name, "id": "payroll", "method": "add", "payload": r#"{"by": 1}"#,
                       "delay": 0, "key": null });
    mailer
        .object("o")
        .invoke("post", post)
        .await
        .problem(Code::Denied);
    mailer.object("o").get().await.problem(Code::NotFound);
    teams.assert_untouched().await;
}

async fn query_finds_objects_of_another_team_only_if_both_allow_it(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let blue = team_key(&root, "Blue", &[]).await;
    let indexed = async |allow: &str| {
        let manifest = format!("{allow}{}", index("by-n", &["n"]));
        let class = Class::deploy(&blue, "Blue", guests::prober(), &manifest).await;
        class
            .object("payroll")
            .invoke("add", json!({ "by": 7 }))
            .await
            .expect(200);
        built(&class).await;
        class
    };
    let payroll = indexed("").await;
    let private = indexed("[class.allow]\ncallers = []").await;
    let absent = Class {
        name: "BlueAbsent".to_owned(),
        ..payroll.clone()
    };
    let search = |class: &Class, field: &str| {
        let positive = guest_condition(field, "greater", "0");
        json!({ "class": class.name, "conditions": [positive], "order": "", "field": "n", "limit": 9 })
    };
    // the error does not show which classes and indexes exist
    let attacks = [
        search(&payroll, "n"),
        search(&payroll, "no-index"),
        search(&absent, "n"),
    ];
    for scopes in [&[][..], &["write:Blue*"]] {
        let red = team_key(&root, "Red", scopes).await;
        let spy = Class::deploy(&red, "Red", guests::prober(), "").await;
        for attack in &attacks {
            spy.object("o")
                .invoke("search", attack.clone())
                .await
                .problem(Code::Denied);
            spy.function("search")
                .json(attack)
                .send()
                .await
                .problem(Code::Denied);
        }
        for query in ["objects?where=n%3E0", "object-count?where=n%3E0"] {
            red.get(format!("{}/{query}", payroll.path()))
                .send()
                .await
                .problem(Code::Denied);
        }
    }
    let red = team_key(&root, "Red", &["read:Blue*"]).await;
    let reader = Class::deploy(&red, "Red", guests::prober(), "")
        .await
        .object("o");
    let found = reader
        .invoke("search", search(&payroll, "n"))
        .await
        .expect(200)
        .json();
    assert_eq!(found, json!([["payroll", "7"]]));
    reader
        .invoke("search", search(&private, "n"))
        .await
        .problem(Code::Denied);
}

async fn headers_of_a_client_do_not_reach_another_team(kind: Kind) {
    let teams = Teams::new(kind, &["call:Blue*"]).await;
    let _logs_on_panic = teams.server.show_logs_on_panic();
    let caller = Class::deploy(&teams.red, "Red", guests::caller(), "").await;
    let own = Class::deploy(&teams.red, "Red", guests::prober(), "").await;
    for (callee, is_forwarded) in [(&own, true), (&teams.payroll, false)] {
        let request = caller
            .object("o")
            .method("ask")
            .json(&call(callee, "circumstances-of-call"));
        let seen = request
            .header("x-session", "hunter2")
            .send()
            .await
            .expect(200)
            .json()
            .to_string();
        assert!(seen.contains("headers"), "{seen}");
        assert_eq!(seen.contains("hunter2"), is_forwarded, "{seen}");
    }
}

/// `class` belongs to a team. An administrator gives it a canary without limits, and promotes it.
async fn wider_version_is_neither_configured_nor_promoted(class: &Class, root: &Http) {
    let configure = async || {
        let request = class.http.patch(format!("{}/config", class.path()));
        request.json(&json!({ "URL": "x" })).send().await
    };
    configure().await.expect(204);
    let unlimited = class.through(root);
    let canary = unlimited.redeploy_with("canary=10&unconfine=true", guests::caller(), "");
    canary.await.expect(201);
    let denied = class.promote().await.problem(Code::Denied);
    let detail = denied["detail"].as_str().unwrap();
    assert!(detail.ends_with("missing scope deploy"), "{denied}");
    configure().await.problem(Code::Denied);
    unlimited.promote().await.expect(201);
    configure().await.problem(Code::Denied);
    let canary = class.canary(guests::caller(), "", 10).await;
    canary.problem(Code::Denied);
    class.redeploy(guests::caller(), "").await.expect(201);
    configure().await.expect(204);
}

async fn manifest_cannot_grant_what_the_key_lacks(kind: Kind) {
    let teams = Teams::new(kind, &["http:https://*.example.com"]).await;
    let _logs_on_panic = teams.server.show_logs_on_panic();
    let Teams { red, payroll, .. } = &teams;
    let class = Class::deploy(red, "Red", guests::caller(), "").await;
    let trigger = format!(
        "[[class.trigger]]\non = [\"create\"]\nfield = \"*\"\ncall = {{ class = \"{}\", object = \"payroll\", method = \"add\" }}",
        payroll.name
    );
    for (manifest, missing) in [
        ("[class.allow]\nclasses = [\"*\"]", "call:*"),
        ("[class.allow]\nclasses = [\"Blue*\"]", "call:Blue*"),
        (
            "[class.allow]\nhttp = [\"http://127.0.0.1:8080\"]",
            "http:http://127.0.0.1:8080",
        ),
        (
            "[class.allow]\nnetworks = [\"10.0.0.0/8\"]",
            "http:10.0.0.0/8",
        ),
        ("grid = { partitions = 1, replicas = 1 }", "scope deploy"),
        (&trigger, &format!("call:{}", payroll.name)),
    ] {
        let denied = class
            .redeploy(guests::caller(), manifest)
            .await
            .problem(Code::Denied);
        assert!(
            denied["detail"].as_str().unwrap().ends_with(missing),
            "{denied}"
        );
    }
    let allowed = "[class.allow]\nhttp = [\"https://api.example.com\"]\nclasses = [\"RedStock\"]";
    class.redeploy(guests::caller(), allowed).await.expect(201);
    // it cannot bring back a version that another key deployed with more
    class
        .through(&teams.root)
        .redeploy_with("unconfine=true", guests::caller(), "")
        .await
        .expect(201);
    class.redeploy(guests::caller(), "").await.expect(201);
    let denied = class.roll_back(None).await.problem(Code::Denied);
    assert!(
        denied["detail"]
            .as_str()
            .unwrap()
            .ends_with("missing scope deploy"),
        "{denied}"
    );
    class.roll_back(Some(2)).await.expect(201);
    wider_version_is_neither_configured_nor_promoted(&class, &teams.root).await;
    // a team takes no class of the other by its name either
    payroll
        .through(red)
        .redeploy(guests::caller(), "")
        .await
        .problem(Code::Denied);
    payroll
        .through(red)
        .roll_back(None)
        .await
        .problem(Code::Denied);
    teams.assert_untouched().await;
}

async fn deployment_by_an_administrator_keeps_the_rights_of_a_team(kind: Kind) {
    let teams = Teams::new(kind, &["http:https://*.example.com"]).await;
    let _logs_on_panic = teams.server.show_logs_on_panic();
    let manifest = "allow.http = ['https://api.example.com']";
    let class = Class::deploy(&teams.red, "Red", guests::caller(), manifest).await;
    let by_root = class.through(&teams.root);
    let ask = async || {
        let arguments = call(&teams.payroll, "add");
        let reply = class.object("o").invoke("ask", arguments).await;
        reply.expect(200).json()
    };

    let changed = format!("{manifest}\nreadonly = ['peek']");
    let deployed = by_root.redeploy(guests::caller(), &changed).await;
    let deployed = deployed.expect(201).json().to_string();
    assert!(deployed.contains("keeps its rights"), "{deployed}");
    assert_eq!(ask().await, "denied");

    by_root.http.delete(class.path()).send().await.ok();
    by_root
        .redeploy(guests::caller(), manifest)
        .await
        .expect(201);
    assert_eq!(ask().await, "denied");

    for (wider, right) in [
        ("allow.classes = ['Blue*']", "call:Blue*"),
        ("allow.http = ['https://a.test']", "http:https://a.test"),
    ] {
        let refused = by_root.redeploy(guests::caller(), wider).await;
        let denied = refused.problem(Code::Denied);
        let detail = denied["detail"].as_str().unwrap();
        assert!(detail.ends_with(right), "{denied}");
    }
    teams.assert_untouched().await;

    let unconfined = by_root.redeploy_with("unconfine=true", guests::caller(), manifest);
    unconfined.await.expect(201);
    assert_eq!(ask().await, "8");
}

async fn teams_share_what_both_allow(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let blue = team_key(&root, "Blue", &[]).await;
    let shared = Class::deploy(
        &blue,
        "Blue",
        guests::prober(),
        &format!("{PUBLIC}allow.callers = ['Red*']"),
    )
    .await;
    let private = Class::deploy(
        &blue,
        "Blue",
        guests::prober(),
        &format!("{PUBLIC}allow.callers = []"),
    )
    .await;
    let red = team_key(&root, "Red", &["write:Blue*"]).await;
    let caller = Class::deploy(&red, "Red", guests::caller(), "").await;
    let ask = async |caller: &Class, callee: &Class, method: &str| {
        caller
            .object("o")
            .invoke("ask", call(callee, method))
            .await
            .expect(200)
            .json()
    };
    assert_eq!(ask(&caller, &shared, "add").await, "1");
    assert_eq!(ask(&caller, &private, "add").await, "denied");
    // it may call the class, but not read its objects beside its methods
    let reader = Class::deploy(&red, "Red", guests::prober(), "").await;
    let field = json!({ "class": shared.name, "id": "payroll", "key": "n" });
    reader
        .object("o")
        .invoke("peek", field)
        .await
        .problem(Code::Denied);
    // a class of the administrator is limited by the callee alone
    let other = Class::deploy(&root, "Green", guests::caller(), "").await;
    assert_eq!(ask(&other, &shared, "add").await, "denied");
    let own = Class::deploy(
        &root,
        "Green",
        guests::caller(),
        "[class.allow]\nclasses = [\"Green*\"]",
    )
    .await;
    let open = Class::deploy(&blue, "Blue", guests::prober(), "").await;
    assert_eq!(ask(&own, &open, "add").await, "denied");
    assert_eq!(ask(&other, &open, "add").await, "1");

    // the called class sees who calls: the client, and the class between them
    let result = ask(&caller, &shared, "circumstances-of-call").await;
    let seen: Value = serde_json::from_str(result.as_str().unwrap()).unwrap();
    assert_eq!(seen["calling-class"], caller.name);
    assert!(
        seen["caller"].as_str().unwrap().starts_with("key:"),
        "{seen}"
    );
    let direct = shared
        .object("o")
        .invoke("circumstances-of-call", json!({}))
        .await
        .expect(200)
        .json();
    assert_eq!(direct["calling-class"], Value::Null);
}

async fn atomic_method_includes_another_team_only_with_consent(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let blue = team_key(&root, "Blue", &[]).await;
    let red = team_key(&root, "Red", &["write:Blue*"]).await;
    let atomic = "atomic = [\"ask\", \"ask-and-fail\", \"ask-function\"]";
    let caller = Class::deploy(&red, "Red", guests::caller(), atomic).await;
    let own = Class::deploy(&red, "Red", guests::prober(), "").await;
    let manifest = format!("{PUBLIC}readonly = ['value']");
    let attempts = Class::deploy(&blue, "Blue", guests::prober(), &manifest).await;
    let open = format!("{PUBLIC}allow.atomic_callers = ['Red*']");
    let open = Class::deploy(&blue, "Blue", guests::prober(), &open).await;
    let ask = async |caller: &Class, method: &str, arguments: Value| {
        caller
            .object("o")
            .invoke(method, arguments)
            .await
            .expect(200)
            .json()
    };

    // a read-only method would lock the object too
    for method in ["add", "value"] {
        assert_eq!(
            ask(&caller, "ask", call(&attempts, method)).await,
            "denied",
            "{method}"
        );
    }
    let function = json!({ "class": attempts.name, "function": "generation", "payload": "" });
    assert_eq!(ask(&caller, "ask-function", function).await, "denied");
    attempts
        .object("payroll")
        .get()
        .await
        .problem(Code::NotFound);
    assert_eq!(
        ask(&caller, "ask-only", call(&attempts, "add")).await,
        "1",
        "this method is not atomic"
    );

    assert_eq!(ask(&caller, "ask", call(&own, "add")).await, "1");
    let failed = caller
        .object("o")
        .invoke("ask-and-fail", call(&open, "add"))
        .await;
    assert_eq!(failed.problem(Code::FunctionError)["error"], "1");
    open.object("payroll").get().await.problem(Code::NotFound);
    assert_eq!(ask(&caller, "ask", call(&open, "add")).await, "1");

    let unlimited = Class::deploy(&root, "Green", guests::caller(), atomic).await;
    assert_eq!(ask(&unlimited, "ask", call(&attempts, "add")).await, "2");
}

embedded!(
    atomic_method_includes_another_team_only_with_consent,
    code_of_one_team_reaches_nothing_of_the_other,
    deployment_by_an_administrator_keeps_the_rights_of_a_team,
    headers_of_a_client_do_not_reach_another_team,
    manifest_cannot_grant_what_the_key_lacks,
    query_finds_objects_of_another_team_only_if_both_allow_it,
    teams_share_what_both_allow
);
