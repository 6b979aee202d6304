//! At least one request for each operation. The controls run in this order and take effect, so
//! reads come before writes, and the removal of the class is last.

use oprc_tests::grpc::{self, pb};
use oprc_tests::{guests, multipart};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;

use super::attempt::Entitled::{Admin, AdminOfLargerCluster, Owner};
use super::attempt::Expected::{self, Open, OpenToCall};
use super::attempt::{Attempt, Row};
use super::request::Request;
use super::scene::{CLASS, INTERNAL, KEY, MANIFEST, OWNER, PRIVATE, SECRET, SETTING, Scene};

/// What belongs to another caller does not exist for a stranger.
const UNKNOWN: Expected = Expected::Refused(Code::NotFound);

pub(super) fn all(at: &Attempt<'_>) -> Vec<Row> {
    let groups = [
        without_credentials,
        descriptions,
        reads,
        calls,
        web_socket,
        mcp,
        grpc_calls,
        grpc_reads,
        zenoh_reads_and_calls,
        work,
        writes,
        cluster,
        keys,
        class_changes,
    ];
    groups.into_iter().flat_map(|group| group(at)).collect()
}

fn without_credentials(at: &Attempt<'_>) -> Vec<Row> {
    let mut rows = vec![
        at.rest("GET /healthz"),
        at.rest("GET /readyz"),
        at.rest("GET /odgm.wit"),
        at.rest("GET /openapi.json"),
        at.rest("GET /console"),
        at.rest("GET /console/"),
        at.rest("GET /console/{file=app.js}"),
        at.rest("GET /.well-known/oauth-protected-resource/api/v1/classes/{class=Diary}/mcp"),
        at.grpc("grpc.health.v1.Health/Check", ()),
        at.grpc("grpc.health.v1.Health/Watch", ()),
    ];
    for version in ["v1", "v1alpha"] {
        let method = format!("grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        let request = ServerReflectionRequest {
            host: String::new(),
            message_request: Some(MessageRequest::ListServices(String::new())),
        };
        rows.push(at.grpc(&method, request));
    }
    rows.into_iter().map(|row| row.gives(Open)).collect()
}

fn descriptions(at: &Attempt<'_>) -> Vec<Row> {
    let deployment = &at.scene.deployment;
    vec![
        at.rest("GET API/classes").gives(Open).shows(CLASS),
        at.rest("GET API/activity").gives(Open).shows(CLASS),
        at.rest("GET CLASS").gives(OpenToCall).shows(SETTING),
        at.rest("GET CLASS/openapi.json")
            .gives(OpenToCall)
            .shows(INTERNAL),
        at.rest("GET CLASS/versions").gives(OpenToCall),
        at.rest("GET CLASS/statistics"),
        at.rest("GET CLASS/logs?tail=1000").shows(SECRET),
        at.rest("GET CLASS/config"),
        at.rest("GET CLASS/secrets"),
        at.rest(&format!(
            "GET CLASS/deployments/{{deployment={deployment}}}"
        )),
        at.rest("GET /metrics"),
    ]
}

fn reads(at: &Attempt<'_>) -> Vec<Row> {
    vec![
        at.rest("GET CLASS/objects").shows(PRIVATE),
        at.rest("GET CLASS/objects?order=owner&field=text")
            .shows(SECRET),
        at.rest("GET CLASS/object-count"),
        at.rest("POST CLASS/query")
            .json(&json!({ "order": ["owner"], "fields": ["text"] }))
            .shows(SECRET),
        at.rest("POST CLASS/walk")
            .json(&json!({ "query": { "fields": ["text"] } }))
            .shows(SECRET),
        at.rest("POST CLASS/export").json(&json!({})).shows(SECRET),
        at.rest("GET OBJECT").shows(SECRET),
        at.rest("GET OBJECT/fields").shows(SECRET),
        at.rest("GET OBJECT/fields/{key=text}").shows(SECRET),
        at.stream("GET OBJECT/events?since=oldest", Request::Events),
        at.stream("GET CLASS/events?since=oldest", Request::Events),
    ]
}

fn calls(at: &Attempt<'_>) -> Vec<Row> {
    let Scene {
        outcome,
        workflow,
        web,
        ..
    } = at.scene;
    let note = || {
        at.rest("POST OBJECT/invoke/{method=note}")
            .json(&json!([SECRET]))
    };
    let of_owner = [
        at.rest("GET OBJECT/invoke/{method=recall}").shows(SECRET),
        at.rest("GET OBJECT/invoke/{method=recall}?consistency=stale")
            .shows(SECRET),
        at.rest("GET OBJECT/invoke/{method=recall}")
            .header("if-none-match", "*"),
        at.rest("GET OBJECT/invoke/{method=online}").shows(OWNER),
        at.rest("POST OBJECT/invoke/{method=Recall}").shows(SECRET),
        at.rest("POST OBJECT/invoke/{method=seal}"),
        note().shows(SECRET),
        note().header("idempotency-key", KEY).shows("replayed"),
        note().header("prefer", "respond-async"),
        at.rest("POST API/invoke")
            .json(&call(at, "recall"))
            .shows(SECRET),
        at.rest(&format!("GET API/invocations/{{invocation={outcome}}}"))
            .gives(UNKNOWN)
            .shows(SECRET),
        at.rest(&format!(
            "POST API/invocations/{{invocation={workflow}}}/cancel"
        ))
        .gives(UNKNOWN),
        at.rest("POST CLASS/functions/{function=who-am-i}")
            .header("idempotency-key", KEY)
            .gives(Open)
            .shows(OWNER),
        at.stream("GET OBJECT/socket", Request::ObjectSocket)
            .shows(SECRET),
    ];

    let mut rows = Vec::from(of_owner.map(|row| row.by(Owner)));
    rows.push(at.rest("POST OBJECT/invoke/{method=peek}").shows(SECRET));
    for verb in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
        let line = format!("{verb} API/classes/{{class={web}}}/http/{{path=plain}}");
        rows.push(at.rest(&line).gives(OpenToCall));
    }
    rows
}

/// A call without arguments, for `/invoke` and the WebSocket.
fn call(at: &Attempt<'_>, method: &str) -> Value {
    json!({ "class": CLASS, "object": at.object, "method": method })
}

fn web_socket(at: &Attempt<'_>) -> Vec<Row> {
    let steps = |kind: &str, steps| {
        Row::new(format!("WebSocket {kind}"), Request::Messages(steps)).by(Owner)
    };
    let one = |kind: &str, request: Value, success| {
        steps(
            kind,
            vec![(json!({ kind.to_lowercase(): request }), success)],
        )
    };

    let object = json!({ "class": CLASS, "object": at.object });
    let history = json!({ "class": CLASS, "object": at.object, "since": "oldest" });
    let output = json!({ "class": CLASS, "object": at.object, "idempotency_key": KEY });
    let token = at
        .client
        .authorization()
        .and_then(|it| it.strip_prefix("Bearer "));

    let renew = (json!({ "token": token }), "");
    let recall = (json!({ "call": call(at, "recall") }), SECRET);
    let connect = (json!({ "connect": object }), SECRET);
    let send = (json!({ "send": { "text": SECRET } }), "noted");
    let unsubscribe = (json!({ "unsubscribe": true }), "unsubscribed");
    vec![
        Row::new("GET /api/v1/ws", Request::Messages(Vec::new())).gives(Open),
        one("Ping", json!(true), "").gives(Open),
        one("Sync", json!(true), "").gives(Open),
        one("Describe", object, "recall")
            .gives(Open)
            .by(Admin)
            .shows(INTERNAL),
        one("Call", call(at, "recall"), SECRET),
        one("Call", call(at, "seal"), ""),
        one("Call", call(at, "peek"), SECRET).by(Admin),
        one("Live", call(at, "recall"), SECRET),
        one("Live", call(at, "online"), OWNER),
        one("Live", call(at, "peek"), SECRET).by(Admin),
        one("Subscribe", history, SECRET).by(Admin),
        one("Subscribe", json!({ "class": CLASS }), "").by(Admin),
        one("Output", output, SECRET).gives(UNKNOWN),
        one("Wait", json!(at.scene.outcome), SECRET).gives(UNKNOWN),
        one("Cancel", json!(at.scene.workflow), "").gives(UNKNOWN),
        steps("Token", vec![renew, recall]),
        steps("Connect", vec![connect.clone()]),
        steps("Send", vec![connect.clone(), send]).gives(UNKNOWN),
        steps("Unsubscribe", vec![connect, unsubscribe]).gives(UNKNOWN),
    ]
}

fn mcp(at: &Attempt<'_>) -> Vec<Row> {
    let tool = |name: &str, mut arguments: Value| {
        arguments["object_id"] = at.object.into();
        at.mcp(
            "call_tool",
            "tools/call",
            json!({ "name": name, "arguments": arguments }),
        )
    };
    let task = json!({ "taskId": at.scene.mcp_task });
    let update = json!({ "taskId": at.scene.mcp_task, "inputResponses": {} });
    vec![
        at.rest("POST CLASS/mcp")
            .header("accept", "application/json, text/event-stream")
            .json(&json!({ "jsonrpc": "2.0", "id": 1, "method": "ping" }))
            .gives(Open),
        at.mcp("get_info", "server/discover", json!({})).gives(Open),
        at.mcp("list_tools", "tools/list", json!({}))
            .gives(Open)
            .by(Admin)
            .shows(INTERNAL),
        tool("recall", json!({})).shows(SECRET),
        tool("note", json!({ "text": SECRET })).shows(SECRET),
        tool("seal", json!({})).shows("taskId"),
        tool("peek", json!({})).by(Admin).shows(SECRET),
        at.mcp("get_task", "tasks/get", task.clone()).gives(UNKNOWN),
        at.mcp("update_task", "tasks/update", update).gives(UNKNOWN),
        at.mcp("cancel_task", "tasks/cancel", task).gives(UNKNOWN),
    ]
}

fn grpc_calls(at: &Attempt<'_>) -> Vec<Row> {
    let call = |method| {
        Some(grpc::call(
            &at.scene.diaries,
            Some(at.object),
            method,
            &json!([]),
        ))
    };
    let invoke = |method| pb::InvokeRequest {
        call: call(method),
        consistency: 0,
    };
    let submit = pb::SubmitRequest { call: call("seal") };
    let outcome = pb::GetInvocationRequest {
        id: at.scene.outcome.clone(),
        wait_ms: 0,
    };
    vec![
        at.grpc("oprc.v1.InvocationService/Invoke", invoke("recall"))
            .by(Owner),
        at.grpc("oprc.v1.InvocationService/Invoke", invoke("peek")),
        at.grpc("oprc.v1.InvocationService/Submit", submit)
            .by(Owner),
        at.grpc("oprc.v1.InvocationService/GetInvocation", outcome)
            .gives(UNKNOWN)
            .by(Owner),
    ]
}

/// A row for a method of `ObjectService`, whose request has the class and these members.
macro_rules! object_service {
    ($at:expr, $request:ident $(, $member:ident = $value:expr)*) => {{
        let method = stringify!($request).trim_end_matches("Request");
        let request = pb::$request {
            class_name: CLASS.to_owned(),
            $($member: $value.into(),)*
            ..pb::$request::default()
        };
        $at.grpc(&format!("oprc.v1.ObjectService/{method}"), request)
    }};
}

fn grpc_reads(at: &Attempt<'_>) -> Vec<Row> {
    let watch = pb::WatchRequest {
        class_name: CLASS.to_owned(),
        scope: Some(pb::watch_request::Scope::Object(at.object.to_owned())),
        ..pb::WatchRequest::default()
    };
    vec![
        object_service!(at, GetRequest, object = at.object),
        object_service!(at, GetFieldRequest, object = at.object, key = "text"),
        object_service!(at, ListFieldsRequest, object = at.object),
        object_service!(at, ListRequest),
        object_service!(at, FindRequest, order = "owner"),
        object_service!(at, CountRequest),
        object_service!(at, QueryRequest, json = "{}"),
        at.grpc("oprc.v1.EventService/Watch", watch),
    ]
}

fn zenoh_reads_and_calls(at: &Attempt<'_>) -> Vec<Row> {
    let query = |operation: &str, key: &str| at.zenoh(operation, key, None);
    let outcome = format!("invocations/{}", at.scene.outcome);
    let cancel = format!("cancel/invocations/{}", at.scene.workflow);
    vec![
        query("ReadObject", "OBJECT").shows(SECRET),
        query("ListFields", "OBJECT/fields").shows(SECRET),
        query("ReadField", "OBJECT/fields/text").shows(SECRET),
        query("Invoke", "OBJECT/invokes/recall")
            .by(Owner)
            .shows(SECRET),
        query("Invoke", "OBJECT/invokes/peek").shows(SECRET),
        query("Submit", "async/OBJECT/invokes/seal").by(Owner),
        query("ReadInvocation", &outcome)
            .gives(UNKNOWN)
            .by(Owner)
            .shows(SECRET),
        query("CancelInvocation", &cancel).gives(UNKNOWN).by(Owner),
    ]
}

fn work(at: &Attempt<'_>) -> Vec<Row> {
    let timers = format!("object={}&kind=timer", at.object);
    vec![
        at.rest(&format!("GET CLASS/work?{timers}")).shows(INTERNAL),
        at.rest(&format!("GET CLASS/work/{{work=daily}}?{timers}"))
            .shows(INTERNAL),
        at.rest(&format!("POST CLASS/work/{{work=daily}}/cancel?{timers}")),
        at.rest("POST CLASS/work/retry"),
        at.rest("POST CLASS/work/purge"),
    ]
}

fn writes(at: &Attempt<'_>) -> Vec<Row> {
    let fields = json!({ "fields": { "owner": "mallory" } });
    let field = pb::Field {
        key: "owner".to_owned(),
        value: br#""mallory""#.to_vec(),
    };
    vec![
        at.rest("POST OBJECT/invoke/{method=burn}")
            .json(&json!([true]))
            .by(Owner),
        at.rest("PUT OBJECT").json(&fields),
        at.rest("PATCH OBJECT").json(&fields),
        at.rest("POST CLASS/writes")
            .json(&json!({ "objects": { "new": fields } })),
        at.rest("PUT OBJECT/fields/{key=text}")
            .with(|call| call.octets(r#""1""#)),
        at.rest("DELETE OBJECT/fields/{key=text}"),
        at.rest("DELETE OBJECT"),
        at.rest("PUT OBJECT")
            .json(&fields)
            .header("if-none-match", "*"),
        at.rest("DELETE OBJECT?erase=true"),
        object_service!(at, PutRequest, object = at.object, fields = [field.clone()]),
        object_service!(at, PatchRequest, object = at.object, set = [field]),
        object_service!(
            at,
            PutFieldRequest,
            object = at.object,
            key = "text",
            value = br#""1""#.to_vec()
        ),
        object_service!(at, DeleteFieldRequest, object = at.object, key = "text"),
        object_service!(at, DeleteRequest, object = at.object),
        at.zenoh("ReplaceObject", "put/OBJECT", Some(fields.clone())),
        at.zenoh("ChangeObject", "patch/OBJECT", Some(fields)),
        at.zenoh("WriteField", "put/OBJECT/fields/text", Some(json!("1"))),
        at.zenoh("DeleteField", "delete/OBJECT/fields/text", None),
        at.zenoh("DeleteObject", "delete/OBJECT", None),
    ]
}

fn cluster(at: &Attempt<'_>) -> Vec<Row> {
    let Scene { host, digest, .. } = at.scene;
    let change = |verb| at.rest(&format!("POST API/cluster/hosts/{{host={host}}}/{verb}"));
    vec![
        at.rest("GET API/audit"),
        at.rest("GET API/cluster"),
        at.rest("POST API/cluster/backup"),
        at.rest(&format!("GET API/cluster/backup?component={digest}")),
        at.rest("POST API/cluster/archive"),
        at.rest("PUT API/cluster/archive")
            .json(&json!({ "groups": [] })),
        at.rest(&format!(
            "GET API/cluster/archive?host={host}&group=0&first=1&last=1"
        )),
        at.rest("GET API/cluster/grids"),
        at.rest("PUT API/cluster/grids/{grid=spare}")
            .json(&json!({ "partitions": 1, "replicas": 1, "classes": ["Spare"] })),
        at.rest("PATCH API/cluster/grids/{grid=spare}")
            .json(&json!({ "classes": ["Spare*"] })),
        at.rest("DELETE API/cluster/grids/{grid=spare}"),
        at.rest("POST API/cluster/verify"),
        at.rest("POST API/cluster/finalize"),
        at.rest("POST API/cluster/backup-times")
            .json(&json!({ "is_archive": false })),
        at.rest("POST API/cluster/split?partition=default/0"),
        change("drain").by(AdminOfLargerCluster),
        change("remove").by(AdminOfLargerCluster),
        change("undrain"),
    ]
}

fn keys(at: &Attempt<'_>) -> Vec<Row> {
    vec![
        at.rest("POST API/keys")
            .json(&json!({ "name": "spare", "scopes": ["read"] })),
        at.rest("GET API/keys"),
        at.rest("POST API/keys/{name=spare}/rotate"),
        at.rest("POST API/keys/{name=spare}/confirm"),
        at.rest("DELETE API/keys/{name=spare}"),
    ]
}

fn class_changes(at: &Attempt<'_>) -> Vec<Row> {
    let component = guests::diary();
    let manifest = MANIFEST.replace("[class.allow]", "[class.allow]\nmethods = [\"peek\"]");
    let parts = [("manifest", manifest.as_bytes()), ("component", &component)];
    let upload = |line| at.rest(line).with(|call| multipart(call, &parts));
    let project = json!({ "classes": [CLASS] });
    vec![
        at.rest("PATCH CLASS/config").json(&json!({ "A": "1" })),
        at.rest("PATCH CLASS/secrets")
            .json(&json!({ "B": "a password" })),
        at.rest("PUT CLASS/read-only"),
        at.rest("DELETE CLASS/read-only"),
        at.rest("PUT CLASS/quarantine/{method=recall}"),
        at.rest("DELETE CLASS/quarantine/{method=recall}"),
        upload("PUT CLASS?canary=50"),
        upload("POST API/deployments?canary=50"),
        at.rest("POST API/deployments/promote").json(&project),
        at.rest("POST API/deployments/rollback").json(&project),
        at.rest("DELETE CLASS/versions?keep=1"),
        at.rest("DELETE CLASS"),
    ]
}
