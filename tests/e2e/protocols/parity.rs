//! The same call by REST, by gRPC, by the command and by a Zenoh query has the same result, or the
//! same error with the same text. Each error code has a case here, or a reason why it has none.

use futures::future::BoxFuture;
use oprc_tests::protocols::{Outcome, Protocol, ProtocolCall, Protocols};
use oprc_tests::{Class, Http, Kind, Server, both, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

/// Small limits, so that guests exceed them quickly.
const LIMITS: &str = "[class.limits]
cpu_ms = 300
wall_ms = 60000
memory_mib = 16
payload_kib = 64
write_keys = 100";

/// Error codes without a case, each with the reason.
const REASONS: [(Code, &str); 17] = [
    (
        Code::NoWorker,
        "only external functions have it: see `workers`",
    ),
    (Code::WorkerLost, "as `no-worker`"),
    (
        Code::Internal,
        "a test cannot provoke a failure of the platform",
    ),
    (
        Code::Conflict,
        "only deployments conflict with the catalog, and only REST accepts them",
    ),
    (
        Code::ReentrantCall,
        "only the calling guest gets it: see `nested`",
    ),
    (Code::CallDepth, "as `reentrant-call`"),
    (
        Code::VersionMismatch,
        "only writes have preconditions, and only REST and gRPC take them: see `grpc_objects`",
    ),
    (Code::InvalidComponent, "only deployments bring components"),
    (
        Code::NoQuorum,
        "it takes a cluster of which most is gone: see the cluster's tests",
    ),
    (Code::NotLeader, "it is internal; clients get `no-quorum`"),
    (
        Code::StaleClass,
        "it is internal; clients get `unavailable`",
    ),
    (
        Code::DiskFull,
        "the disk must be almost full: see `disk_full`",
    ),
    (
        Code::Suspended,
        "an administrator must suspend the class: see `suspended`",
    ),
    (
        Code::KeyExpired,
        "the host refuses it like `idempotency-mismatch`: see `durable_turns`",
    ),
    (
        Code::NeedsCaller,
        "only a gateway gets it, and runs the live method for each",
    ),
    (Code::Yield, "only a calling turn gets it, and restarts"),
    (
        Code::UniqueViolation,
        "it needs a class with a unique index: see `isolation::unique_values`",
    ),
];

/// Codes that have a test in `same_rejection`.
const APART: [Code; 4] = [
    Code::Unauthenticated,
    Code::Denied,
    Code::Overloaded,
    Code::Unavailable,
];

/// The text of these errors depends on which of several timeouts expires first.
const TIMED: [Code; 3] = [Code::Deadline, Code::CallTimeout, Code::Unavailable];

/// Prepares the object of each protocol for a case.
type Before = fn(Class, String) -> BoxFuture<'static, ()>;

struct Case {
    /// `None` if the call succeeds.
    code: Option<Code>,
    class: &'static str,
    /// It is a function; otherwise each protocol has an object of its own.
    function: bool,
    call: Option<(&'static str, Value)>,
    keyed: bool,
    timeout_ms: Option<u64>,
    raw: bool,
    before: Option<Before>,
    /// The result, or the function's own error.
    value: Value,
}

/// A call of a method of the prober, without preparation.
fn of(code: impl Into<Option<Code>>, method: &'static str, arguments: Value) -> Case {
    Case {
        code: code.into(),
        class: "prober",
        function: false,
        call: Some((method, arguments)),
        keyed: false,
        timeout_ms: None,
        raw: false,
        before: None,
        value: Value::Null,
    }
}

fn gives(method: &'static str, arguments: Value, value: Value) -> Case {
    Case {
        value,
        ..of(None, method, arguments)
    }
}

fn cases() -> Vec<Case> {
    let refusal = json!({ "reason": "not today", "balance": -7 });
    let many = json!({ "count": 101, "bytes": 1 });
    let generation = json!(guests::generation(0));
    let mut cases = vec![
        gives("add", json!({ "by": 5 }), json!(5)),
        gives("add", json!([7]), json!(7)),
        gives("say", json!({ "out": "x", "err": "" }), Value::Null),
        gives("generation", json!({}), generation.clone()),
        Case {
            function: true,
            ..gives("generation", json!({}), generation)
        },
        gives("blob", json!({ "bytes": 3 }), json!("BwcH")),
        Case {
            raw: true,
            ..gives("blob", json!({ "bytes": 3 }), json!({ "$base64": "BwcH" }))
        },
        Case {
            keyed: true,
            before: Some(added),
            ..gives("add", json!({ "by": 1 }), json!(1))
        },
        of(Code::Invalid, "add", json!({ "by": "x" })),
        of(Code::Invalid, "add", json!({ "unknown": 1 })),
        of(Code::NotFound, "nothing", json!({})),
        Case {
            function: true,
            ..of(Code::NotFound, "nothing", json!({}))
        },
        Case {
            class: "nobody",
            ..of(Code::NotFound, "add", json!({ "by": 1 }))
        },
        Case {
            value: refusal.clone(),
            ..of(Code::FunctionError, "refuse", refusal)
        },
        of(Code::Trap, "explode", json!({})),
        of(Code::CpuLimit, "spin", json!({})),
        Case {
            class: "brief",
            ..of(Code::WallLimit, "nap", json!({ "ms": 60_000 }))
        },
        of(Code::MemoryLimit, "hoard", json!({ "mib": 17 })),
        of(Code::WriteLimit, "write-many", many),
        of(Code::PayloadTooLarge, "blob", json!({ "bytes": 65 * 1024 })),
        of(
            Code::PayloadTooLarge,
            "swallow",
            json!({ "data": "A".repeat(65 * 1024) }),
        ),
        Case {
            timeout_ms: Some(200),
            ..of(Code::Deadline, "nap", json!({ "ms": 10_000 }))
        },
        Case {
            keyed: true,
            before: Some(added),
            ..of(Code::IdempotencyMismatch, "add", json!({ "by": 2 }))
        },
    ];
    cases.push(query_without_index());
    cases.extend(reads());
    cases.extend(nested());
    cases
}

fn query_without_index() -> Case {
    let request = json!({ "where": { "author": "ann" } }).to_string();
    Case {
        class: "searcher",
        ..of(Code::MissingIndex, "query", json!(["searcher", request]))
    }
}

fn reads() -> [Case; 3] {
    let read = |code| Case {
        call: None,
        ..of(code, "", Value::Null)
    };
    [
        Case {
            before: Some(added),
            ..read(None)
        },
        read(Some(Code::NotFound)),
        Case {
            before: Some(grown),
            class: "large",
            ..read(Some(Code::ObjectTooLarge))
        },
    ]
}

fn nested() -> [Case; 3] {
    let other = |id: &str, method: &str, payload: &Value| json!({ "class": "slow", "id": id, "method": method, "payload": payload.to_string() });
    [
        // The call of a method is cancelled, and the method goes on.
        Case {
            class: "hasty",
            ..gives(
                "ask",
                other("sleeper", "linger", &json!({ "ms": 30_000 })),
                json!("call-timeout"),
            )
        },
        Case {
            class: "hasty",
            function: true,
            ..of(
                Code::CallTimeout,
                "relay",
                other("sleeper", "linger", &json!({ "ms": 30_000 })),
            )
        },
        Case {
            class: "caller",
            function: true,
            keyed: true,
            before: Some(rolled),
            ..of(
                Code::NondeterministicReplay,
                "roll",
                json!({ "class": "slow", "id": "other" }),
            )
        },
    ]
}

fn added(class: Class, object: String) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let add = class
            .object(&object)
            .method("add")
            .json(&json!({ "by": 1 }));
        add.header("idempotency-key", format!("key-{object}"))
            .send()
            .await
            .expect(200);
    })
}

fn grown(class: Class, object: String) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let more = json!({ "count": 1_001, "bytes": 1 });
        class
            .object(object)
            .invoke("write-many", more)
            .await
            .expect(204);
    })
}

/// Runs a function that makes another call in each run. It fails after this call, because a
/// function has no fields.
fn rolled(class: Class, object: String) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let roll = class
            .function("roll")
            .json(&json!({ "class": "slow", "id": "other" }))
            .header("idempotency-key", format!("key-{object}"));
        roll.send().await.expect(400);
    })
}

/// Deploys the classes that the cases use.
async fn deploy(http: &Http) {
    let class = |name: &str| Class {
        http: http.clone(),
        name: name.to_owned(),
    };
    for (name, component, manifest) in [
        ("prober", guests::prober(), LIMITS),
        ("large", guests::prober(), ""),
        ("searcher", guests::waiter(), ""),
        ("brief", guests::prober(), "[class.limits]\nwall_ms = 1000"),
        ("caller", guests::caller(), "deterministic = [\"roll\"]"),
        // a turn keeps an eighth of this time for the commit that cancels its call
        ("hasty", guests::caller(), "[class.limits]\nwall_ms = 4000"),
        ("slow", guests::caller(), "[class.limits]\nwall_ms = 60000"),
    ] {
        class(name).redeploy(component, manifest).await.expect(201);
    }
}

/// The call of `case` for a protocol. Each protocol has its own object and key.
fn protocol_call(case: &Case, number: usize, protocol: Protocol) -> ProtocolCall {
    let object = format!("o{number}-{protocol}");
    let call = case
        .call
        .as_ref()
        .map(|(method, arguments)| ((*method).to_owned(), arguments.clone()));
    ProtocolCall {
        class: case.class.to_owned(),
        key: case.keyed.then(|| format!("key-{object}")),
        object: (!case.function).then_some(object),
        call,
        timeout_ms: case.timeout_ms,
        raw: case.raw,
    }
}

/// The answer about one protocol's object, with the protocol's name removed.
fn unnamed(value: &Value, number: usize, protocol: Protocol) -> Value {
    let text = value
        .to_string()
        .replace(&format!("o{number}-{protocol}"), "object");
    without_timed_detail(serde_json::from_str(&text).unwrap())
}

/// Removes the text of a problem if it depends on timing.
pub(crate) fn without_timed_detail(mut result: Value) -> Value {
    if TIMED.iter().any(|code| result["code"] == code.as_str()) {
        result["detail"].take();
    }
    result
}

fn without(mut document: Value, member: &str) -> Value {
    if let Some(members) = document.as_object_mut() {
        members.remove(member);
    }
    document
}

async fn every_protocol_has_the_same_outcome(kind: Kind) {
    let server = Server::prepare(kind);
    server.accept_zenoh_queries();
    server.launch().await;
    let _logs_on_panic = server.show_logs_on_panic();
    deploy(&server.http()).await;
    let protocols = Protocols::of(&server, None).await;
    for (number, case) in cases().iter().enumerate() {
        let mut observed: Vec<(Protocol, Outcome)> = Vec::new();
        for protocol in Protocol::ALL
            .into_iter()
            .filter(|protocol| !(case.raw && *protocol == Protocol::Command))
        {
            if let Some(before) = case.before {
                let class = Class {
                    http: server.http(),
                    name: case.class.to_owned(),
                };
                before(class, format!("o{number}-{protocol}")).await;
            }
            let outcome = protocols
                .ask(protocol, &protocol_call(case, number, protocol))
                .await;
            observed.push((protocol, outcome));
        }
        compare(case, number, &observed);
        if case.code.is_some_and(|code| !TIMED.contains(&code)) && !case.function {
            let [rest, mesh] = [Protocol::Rest, Protocol::Mesh]
                .map(|protocol| protocol_call(case, number, protocol));
            let (from_rest, from_mesh) = protocols.documents(&rest, &mesh).await;
            // only REST adds what the guest has printed
            let from_rest = without(from_rest, "output");
            let [rest, mesh] = [(&from_rest, Protocol::Rest), (&from_mesh, Protocol::Mesh)]
                .map(|(observed, protocol)| unnamed(observed, number, protocol));
            // each call has its own id
            let [rest, mesh] = [rest, mesh].map(|document| without(document, "invocation_id"));
            assert_eq!(rest, mesh, "the documents are the same");
        }
    }
}

/// Compares the outcomes of a case by all protocols with the first one.
fn compare(case: &Case, number: usize, observed: &[(Protocol, Outcome)]) {
    let about = format!("{:?} of {:?}", case.call, case.class);
    let form = |(protocol, outcome): &(Protocol, Outcome)| match &outcome.answer {
        Ok(result) => (true, unnamed(result, number, *protocol)),
        Err(problem) => (false, unnamed(problem, number, *protocol)),
    };
    let first = form(&observed[0]);
    assert_eq!(first.0, case.code.is_none(), "{about}: {first:?}");
    match case.code {
        Some(code) => assert_eq!(first.1["code"], code.as_str(), "{about}: {first:?}"),
        None if case.call.is_some() => assert_eq!(first.1, case.value, "{about}"),
        None => assert_eq!(first.1["fields"], json!({ "n": 1 }), "{about}"),
    }
    if case.code == Some(Code::FunctionError) {
        assert_eq!(first.1["error"], case.value, "{about}");
    }
    for (protocol, outcome) in observed {
        assert_eq!(
            form(&(*protocol, outcome.clone())),
            first,
            "{about} by {protocol}"
        );
        if *protocol != Protocol::Command && case.code.is_none() && case.call.is_some() {
            assert_eq!(
                outcome.version, observed[0].1.version,
                "{about} by {protocol}"
            );
            assert_eq!(
                outcome.replayed,
                case.before.is_some(),
                "{about} by {protocol}"
            );
        }
    }
}

/// A new error code needs a case here, or a reason why it has none.
#[test]
fn every_code_has_its_case_or_a_reason() {
    let cases: Vec<_> = cases().iter().filter_map(|case| case.code).collect();
    for code in Code::ALL {
        let known = [
            cases.contains(code),
            APART.contains(code),
            REASONS
                .iter()
                .any(|(reasoned, why)| reasoned == code && !why.is_empty()),
        ];
        let count = known.into_iter().filter(|known| *known).count();
        assert_eq!(
            count, 1,
            "{code:?} needs a case that provokes it, or a reason why there is none"
        );
    }
}

both!(every_protocol_has_the_same_outcome);
