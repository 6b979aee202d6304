//! The receiver of a trigger cannot prevent the expiry of another team's fields and objects, or the other triggers of a failed method.

use std::time::Duration;

use oprc_tests::values::large_fields;
use oprc_tests::{Class, Kind, Server, eventually, guests, run};
use oprc_types::error::Code;
use serde_json::json;

use crate::authorization::close;
use crate::held_turns::dead_letter;
use crate::tenant_isolation::team_key;

const QUOTA_MIB: usize = 4;

/// A team whose classes tell the class `receiver` of another team, and their own class `audit`, about deletions and errors.
struct Teams {
    server: Server,
    receiver: Class,
    audit: Class,
    /// Its field `n` expires.
    token: Class,
    /// Its objects expire.
    session: Class,
}

impl Teams {
    async fn new() -> Self {
        let server = Server::prepare(Kind::Embedded);
        let root = close(&server, &["--team-quota-mib", &QUOTA_MIB.to_string()]).await;
        let blue = team_key(&root, "Blue", &[]).await;
        let red = team_key(&root, "Red", &["call:Blue*"]).await;
        let large = "[class.limits]\npayload_kib = 16384";
        let receiver = Class::deploy(&blue, "Blue", guests::mailer(), large).await;
        let audit = Class::deploy(&red, "Red", guests::mailer(), "").await;
        let triggers = [&receiver, &audit].map(|Class { name, .. }| {
            let call = format!("{{ class = {name:?}, object = \"log\", method = \"record\" }}");
            format!(
                "[[class.trigger]]\non = [\"delete\"]\nfield = \"n\"\ncall = {call}\n\
                 [[class.trigger]]\non = [\"error\"]\nmethod = \"send-and-fail\"\ncall = {call}\n"
            )
        });
        let triggers = triggers.concat();
        let token = Class::deploy(&red, "Red", guests::mailer(), &triggers).await;
        let manifest = format!("expire_after_hours = 1\n{triggers}");
        let session = Class::deploy(&red, "Red", guests::mailer(), &manifest).await;
        for class in [&token, &session] {
            class
                .object("a")
                .invoke("bump", json!([]))
                .await
                .expect(204);
        }
        Self {
            server,
            receiver,
            audit,
            token,
            session,
        }
    }

    /// Sets the time of the field, and waits for its deletion.
    async fn expire_field(&self, code: &str) {
        let object = self.token.object("a");
        object.invoke("expire", json!(["n", 1])).await.expect(204);
        eventually("the field is deleted", || async {
            object.fields().await["n"].is_null().then_some(())
        })
        .await;
        expect_dead_letter(&self.token, code).await;
    }

    async fn fail_method(&self) {
        let (object, arguments) = (self.token.object("b"), json!([self.audit.name, "other"]));
        let failed = object.invoke("send-and-fail", arguments).await;
        failed.problem(Code::FunctionError);
    }

    async fn expect_audited(&self, events: u64) {
        eventually("the accepted triggers have run", || async {
            let log = self.audit.object("log").get().await;
            (log.status == 200 && log.json()["fields"]["count"] == events).then_some(())
        })
        .await;
    }
}

async fn expect_dead_letter(class: &Class, code: &str) {
    let problem = dead_letter(class).await["problem"].take();
    assert_eq!(problem["code"], code);
    let detail = problem["detail"].as_str().unwrap();
    assert!(detail.contains("the expiry took effect"), "{detail}");
}

#[test]
fn expiry_and_errors_go_without_a_denied_trigger() {
    run(async {
        let teams = Teams::new().await;
        let _logs_on_panic = teams.server.show_logs_on_panic();
        let closed = teams
            .receiver
            .redeploy(guests::mailer(), "[class.allow]\ncallers = []");
        closed.await.expect(201);
        teams.expire_field("denied").await;

        teams.server.restart_ahead(Duration::from_hours(3)).await;
        expect_dead_letter(&teams.session, "denied").await;
        teams.session.object("a").get().await.expect(404);
        teams.fail_method().await;
        teams.expect_audited(3).await;
        teams.receiver.object("log").get().await.expect(404);
    });
}

#[test]
fn expiry_and_errors_go_without_the_trigger_for_a_full_team() {
    run(async {
        let teams = Teams::new().await;
        let _logs_on_panic = teams.server.show_logs_on_panic();
        let fields = large_fields((QUOTA_MIB + 1) << 20);
        teams
            .receiver
            .object("large")
            .put(&fields)
            .send()
            .await
            .expect(201);
        eventually("the writes of the receiver are refused", || async {
            let reply = teams.receiver.object("o").invoke("bump", json!([])).await;
            (reply.status == 507).then_some(())
        })
        .await;
        teams.expire_field("disk-full").await;
        teams.fail_method().await;
        teams.expect_audited(2).await;
    });
}
