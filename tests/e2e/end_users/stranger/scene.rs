//! A private object with fields, events, task output, timer, outcomes, workflows and a connection.

use std::rc::Rc;

use oprc_tests::zenoh_client::ZenohClient;
use oprc_tests::{Class, eventually, guests};
use serde_json::{Value, json};

use super::request::{Connection, next_text, open};
use crate::end_users::fixture::App;
use crate::objects::queries::built;
use crate::protocols::mcp::Client::WithTasks;

pub(super) const MANIFEST: &str = include_str!("../../../guests/diary/oprc.toml");
/// With these, only `authorize` stands between a stranger and the object.
const OPEN_MARKS: &str = "[class.allow]
visitors = ['note', 'recall', 'online', 'burn', 'seal']
asynchronous = ['note', 'recall']
cancellable = ['note', 'seal']";
pub(super) const CLASS: &str = "Diary";
pub(super) const PRIVATE: &str = "private-diary";
pub(super) const ABSENT: &str = "missing-diary";
pub(super) const OWNER: &str = "annabel";
pub(super) const SECRET: &str = "under-the-mat";
/// The idempotency key of the owner's calls.
pub(super) const KEY: &str = "the-first-call-of-the-owner";
/// A method that is not public. No row names it, unlike `peek`, so no error may either.
pub(super) const INTERNAL: &str = "housekeeping";
/// An origin in the settings of the class.
pub(super) const SETTING: &str = "backoffice";
/// No answer to a stranger may contain one of these.
pub(super) const CONFIDENTIAL: [&str; 4] = [SECRET, OWNER, INTERNAL, SETTING];

pub(super) struct Scene {
    /// With the administrator's client.
    pub(super) diaries: Class,
    /// A class whose HTTP handler has no public path.
    pub(super) web: String,
    /// The id of a finished asynchronous call of the owner.
    pub(super) outcome: String,
    /// The id of a waiting workflow of the owner.
    pub(super) workflow: String,
    /// The same for one that she has started over MCP.
    pub(super) mcp_task: String,
    pub(super) deployment: String,
    pub(super) digest: String,
    pub(super) host: String,
    /// It has no token of its own.
    pub(super) zenoh: Rc<ZenohClient>,
    _connection: Connection,
}

impl Scene {
    pub(super) async fn new(app: &App) -> Self {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let web = Class::deploy(&app.root, "Web", guests::web(), "").await;
        let cluster = app.root.get("/api/v1/cluster").send().await.json();

        let diaries = Class {
            http: app.root.clone(),
            name: CLASS.to_owned(),
        };
        let manifest = MANIFEST.replace("[class.allow]", OPEN_MARKS);
        let upload = diaries.upload(guests::diary(), Some(&manifest));
        let deployed = upload.clone().send().await.ok().json();
        let deployment = upload
            .header("prefer", "respond-async")
            .send()
            .await
            .ok()
            .json();
        built(&diaries).await;

        let diary = diaries.through(&app.user(OWNER)).object(PRIVATE);
        diary.method("take-over").send().await.ok();
        let note = diary.method("note").json(&json!([SECRET]));
        for call in [note.clone(), diary.class.function("who-am-i")] {
            call.header("idempotency-key", KEY).send().await.ok();
        }
        let outcome = note
            .header("prefer", "respond-async")
            .send()
            .await
            .ok()
            .json();
        let workflow = diary.method("seal").send().await.ok().json();
        let mcp_task = WithTasks
            .call(&diary.class, "seal", json!({ "object_id": PRIVATE }))
            .await;

        let outcome = text(&outcome["id"]);
        eventually("the asynchronous call is done", || async {
            let read = diary
                .class
                .http
                .get(format!("/api/v1/invocations/{outcome}"));
            (read.send().await.json()["state"] == "done").then_some(())
        })
        .await;
        eventually("only the two workflows are left, and wait", || async {
            let work = diaries.work("").await;
            (work.len() == 2 && work.iter().all(|it| it["state"] == "waiting")).then_some(())
        })
        .await;

        let path = format!("{}/socket", diary.path());
        let mut connection = open(&diary.class.http, &path).await.unwrap();
        assert_eq!(next_text(&mut connection).await, Ok(SECRET.to_owned()));

        Self {
            diaries,
            web: web.name,
            outcome,
            workflow: text(&workflow["id"]),
            mcp_task: text(&mcp_task["taskId"]),
            deployment: text(&deployment["id"]),
            digest: text(&deployed["digest"]),
            host: text(&cluster["hosts"][0]["id"]),
            zenoh: Rc::new(app.server.zenoh_client(None).await),
            _connection: connection,
        }
    }

    /// What the administrator sees of the class, the private object and the absent one.
    pub(super) async fn state(&self) -> Vec<Value> {
        let mut paths = ["", "/objects", "/config", "/secrets"]
            .map(str::to_owned)
            .to_vec();
        paths.push(format!("/objects/{PRIVATE}"));
        for id in [PRIVATE, ABSENT] {
            paths.push(format!("/objects/{id}/invoke/online"));
            paths.push(format!("/work?object={id}"));
            paths.push(format!(
                "/work?object={id}&kind=call&state=done&state=failed"
            ));
        }

        let mut state = Vec::new();
        for path in paths {
            let call = self.diaries.http.get(self.diaries.path() + &path);
            let mut document = call.send().await.ok().json();
            // the state of an index depends on how quickly its partitions answer
            if let Some(members) = document.as_object_mut() {
                members.remove("indexes");
            }
            state.push(document);
        }
        state
    }
}
