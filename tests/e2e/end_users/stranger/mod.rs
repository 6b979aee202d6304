//! A stranger, with and without a token, tries every operation of the gateway on a private object.
//!
//! [`served`] asks the gateway for its operations, and each needs a row in [`rows`]. The stranger
//! knows the object's id, and the idempotency keys and call ids of its owner. She sends each row
//! for this object and for one that does not exist. The answers must be alike and reveal nothing,
//! and nothing may change. Then an entitled caller sends the same rows, which must succeed.

mod attempt;
mod request;
mod rows;
mod scene;
mod served;

use std::collections::BTreeSet;

use oprc_tests::{Http, Kind, Server, embedded, eventually, write_secret};
use oprc_types::error::Code;

use self::attempt::{Attempt, Entitled, Expected, Row};
use self::scene::{ABSENT, CONFIDENTIAL, KEY, OWNER, PRIVATE, Scene};
use super::fixture::App;

embedded!(no_operation_reads_or_changes_a_private_object);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Stranger {
    Visitor,
    User,
    /// A user with the scope `call`.
    WithCall,
}

async fn no_operation_reads_or_changes_a_private_object(kind: Kind) {
    let server = Server::prepare(kind);
    let key_file = server.scratch().join("secrets-key");
    write_secret(&key_file, &"0123456789abcdef".repeat(4));
    let endpoint = server.query_endpoint();
    let args = [
        "--secrets-key-file",
        key_file.to_str().unwrap(),
        "--mesh-listen",
        &endpoint,
    ];
    let app = App::launch(server, &args).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let scene = Scene::new(&app).await;

    let operations = served::operations(&app.root).await;
    let rows = rows::all(&Attempt::new(&scene, &app.root, PRIVATE));
    let listed: BTreeSet<_> = rows.iter().map(|row| row.operation.clone()).collect();
    let unmatched: Vec<_> = operations.symmetric_difference(&listed).collect();
    assert!(
        unmatched.is_empty(),
        "add or remove the rows for {unmatched:#?}"
    );

    let user = app.user("mallory");
    let with_call = app.root.with_key(&app.issuer.token("mallory", "oprc:call"));
    // she is a legitimate user of the same class
    let own = scene.diaries.through(&user).object("her-own");
    own.method("take-over").send().await.ok();

    let before = scene.state().await;
    let mut faults = walk_as_stranger(&scene, &user, Stranger::User).await;
    faults.extend(walk_as_stranger(&scene, &with_call, Stranger::WithCall).await);
    faults.extend(walk_as_stranger(&scene, &app.server.http(), Stranger::Visitor).await);
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert_eq!(scene.state().await, before);

    walk_as_entitled(&scene, &app, &rows).await;
}

/// Returns a line for each answer that a stranger must not get.
async fn walk_as_stranger(scene: &Scene, client: &Http, stranger: Stranger) -> Vec<String> {
    let [of_private, of_absent] =
        [PRIVATE, ABSENT].map(|id| rows::all(&Attempt::new(scene, client, id)));
    // Both calls of the function under this key are then retries, with equal headers.
    let function = scene.diaries.through(client).function("who-am-i");
    drop(function.header("idempotency-key", KEY).send().await);

    let mut faults = Vec::new();
    for (row, twin) in of_private.into_iter().zip(of_absent) {
        let answer = row.request.send(client).await;
        let twin = twin.request.send(client).await;
        let expected = match row.expected {
            Expected::Refused(code) => Some(code.as_str()),
            Expected::OpenToCall if stranger != Stranger::WithCall => Some(Code::Denied.as_str()),
            Expected::OpenToCall | Expected::Open => None,
        };

        let needs_token = stranger == Stranger::Visitor
            && answer.code.as_deref() == Some(Code::Unauthenticated.as_str());
        let fault = if answer.code.as_deref() != expected && !needs_token {
            format!("should get {expected:?}")
        } else if let Some(word) = CONFIDENTIAL.iter().find(|it| answer.text.contains(**it)) {
            format!("learns of {word}")
        } else if answer.comparable(PRIVATE) != twin.comparable(ABSENT) {
            format!("can tell the object from an absent one, which gives {twin:?}")
        } else {
            continue;
        };
        faults.push(format!(
            "{}: the stranger ({stranger:?}) {fault}: {answer:?}",
            row.operation
        ));
    }
    faults
}

/// Checks that each row works for some caller. Otherwise its refusal would prove nothing.
async fn walk_as_entitled(scene: &Scene, app: &App, rows: &[Row]) {
    let owner = app.user(OWNER);
    for (index, row) in rows.iter().enumerate() {
        let (client, expected) = match row.entitled {
            Entitled::Owner => (&owner, None),
            Entitled::Admin => (&app.root, None),
            Entitled::AdminOfLargerCluster => (&app.root, Some(Code::Conflict.as_str())),
        };

        // an earlier row can still be at work, such as a deletion or a split
        let passing = [Code::Conflict, Code::Unavailable].map(|code| Some(code.as_str()));
        let answer = eventually(&format!("{} can run", row.operation), || async {
            let own = rows::all(&Attempt::new(scene, client, PRIVATE)).swap_remove(index);
            let answer = own.request.send(client).await;
            let code = answer.code.as_deref();
            (code == expected || !passing.contains(&code)).then_some(answer)
        })
        .await;
        let works = answer.code.as_deref() == expected && answer.text.contains(row.shows);
        assert!(works, "the control of {} gets {answer:?}", row.operation);
    }
}
