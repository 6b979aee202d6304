//! Schedules: each time of a cron expression causes one call, also if the server was stopped at
//! that time.

use std::time::Duration;

use oprc_tests::{Class, Kind, Server, embedded, eventually, guests, run, within};
use oprc_types::clock::now_ms;
use oprc_types::error::Code;

embedded!(
    schedule_runs_in_time_and_is_listed,
    schedules_are_checked_at_deploy
);

const HOUR_MS: u64 = 3_600_000;

fn schedule(name: &str, cron: &str, call: &str) -> String {
    format!("[[class.schedule]]\nname = \"{name}\"\ncron = \"{cron}\"\n{call}\n")
}

async fn schedule_runs_in_time_and_is_listed(server: Server) {
    let manifest = schedule(
        "often",
        "* * * * *",
        "method = \"note\"\narguments = { n = 7 }",
    ) + &schedule(
        "seldom",
        "0 0 1 1 *",
        "function = \"shout\"\narguments = [\"hello\"]",
    );
    let deployed_at_ms = now_ms();
    let class = Class::deploy(&server, "Timed", guests::mailer(), &manifest).await;
    let description = server.cli(&["class", "describe", &class.name]).await.ok();
    assert!(
        description.contains("often (* * * * *, UTC): often.note"),
        "{description}"
    );
    assert!(
        description.contains("seldom (0 0 1 1 *, UTC): shout"),
        "{description}"
    );
    let timers = server
        .cli(&["work", "ls", &format!("{}/often", class.name)])
        .await
        .ok();
    assert!(
        timers.contains("schedule:often") && timers.contains("often.note"),
        "{timers}"
    );

    let object = class.object("often");
    let fields = within(Duration::from_mins(3), "the schedule runs", || async {
        let reply = object.get().await;
        (reply.status == 200).then(|| reply.json()["fields"].take())
    })
    .await;
    assert_eq!(fields["note/000001"], 7);
    assert!(
        now_ms() / 60_000 > deployed_at_ms / 60_000,
        "a schedule never runs early"
    );
    class.redeploy(guests::mailer(), "").await.ok();
    let timers = server
        .cli(&["work", "ls", &format!("{}/often", class.name)])
        .await
        .ok();
    assert!(!timers.contains("schedule:often"), "{timers}");
}

async fn schedules_are_checked_at_deploy(server: Server) {
    let class = Class::deploy(&server, "Timed", guests::mailer(), "").await;
    for (cron, call, why) in [
        ("* * * *", "method = \"bump\"", "it has 4 fields"),
        (
            "* * * * *",
            "method = \"bump\"\ntimezone = \"Mars\"",
            "\"Mars\" is unknown",
        ),
        ("* * * * *", "method = \"absent\"", "no such method"),
        (
            "* * * * *",
            "method = \"note\"\narguments = { n = \"x\" }",
            "schedule wrong: n",
        ),
    ] {
        let reply = class
            .redeploy(guests::mailer(), &schedule("wrong", cron, call))
            .await;
        assert!([400, 422].contains(&reply.status), "{call}: {reply:?}");
        assert!(
            reply.json()["detail"].as_str().unwrap().contains(why),
            "{why}: {reply:?}"
        );
    }
}

/// The server is stopped at the times of two daily schedules. Its clock is then one or two days
/// ahead.
#[test]
fn times_during_a_stop_run_once_or_are_skipped() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.launch().await;
        let hour = (now_ms() / HOUR_MS + 12) % 24;
        let daily = format!("0 {hour} * * *");
        let manifest = schedule("daily", &daily, "method = \"bump\"")
            + &schedule("punctual", &daily, "method = \"bump\"\nmissed = \"skip\"");
        let class = Class::deploy(&server, "Timed", guests::mailer(), &manifest).await;
        let object = class.object("daily");
        object.get().await.problem(Code::NotFound);
        // the third start has the same time as the second one
        for (days, runs) in [(1, 1), (2, 2), (2, 2)] {
            server.restart_ahead(Duration::from_hours(24 * days)).await;
            eventually("the schedule has run", || async {
                let reply = object.get().await;
                (reply.status == 200 && reply.json()["fields"]["n"] == runs).then_some(())
            })
            .await;
        }
        class.object("punctual").get().await.problem(Code::NotFound);
    });
}
