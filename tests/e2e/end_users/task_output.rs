//! A caller reads the output of the tasks that its own call has started, and no other.

use oprc_tests::{Events, Kind, Party, Plan, Server, both, run};
use serde_json::json;

use super::fixture::App;
use super::scripted_rooms::{Output, act, deploy, idle, open_gate, output_of, script};

both!(output_of_an_ended_task_is_read_from_any_piece);

async fn output_of_an_ended_task_is_read_from_any_piece(server: Server) {
    let rooms = deploy(&server, "").await;
    let room = rooms.object("r");
    act(&room, "k", "post start:a,whisper,b,c").await;
    idle(&room).await;

    let all = ["a", "b", "c", "finished"];
    let mut output = Output::open(&room, "k").await;
    for (nth, word) in all[..3].iter().enumerate() {
        let piece = output.next().await;
        let expected = json!({ "task": "speech", "attempt": 1, "topic": "word", "payload": word });
        assert_eq!(piece["data"], expected);

        let resumed = Output::resume(&room, "k", &piece["position"]).await;
        assert_eq!(resumed.rest().await, all[nth + 1..]);
    }
    let invalid = Output::resume(&room, "k", &json!("oldest")).await;
    assert_eq!(invalid.rest().await, ["invalid"]);

    // The event that ends the output precedes the reply, and is in no other stream.
    let path = format!("/classes/{}/objects/r/events?since=oldest", rooms.name);
    let mut events = Events::watch(&rooms.http, &path, None).await;
    loop {
        let event = events.event().await;
        if event["action"] == "update" {
            break;
        }
        assert_eq!(event["version"], 1, "{event}");
    }
}

#[test]
fn users_get_only_their_own_output_and_learn_how_it_ends() {
    run(async {
        let app = App::start(Kind::Embedded).await;
        let _logs_on_panic = app.server.show_logs_on_panic();
        let rooms = deploy(&app.root, "messages.attempts = 1").await;
        let ann = app.create(&rooms, "r", "ann").await;
        ann.invoke("invite", json!(["bob"])).await.expect(204);
        let bob = rooms.through(&app.user("bob")).object("r");

        // Both use the same key for their calls, and for their tasks.
        act(&ann, "k", "start:hers,wait").await;
        let mut hers = Output::open(&ann, "k").await;
        assert_eq!(hers.next().await["data"]["payload"], "hers");
        assert_eq!(output_of(&bob, "k").await, ["not-found"]);
        act(&bob, "k", "start:his").await;
        assert_eq!(output_of(&bob, "k").await, ["his", "finished"]);
        assert_eq!(hers.rest().await, ["cancelled"]);
        assert_eq!(output_of(&ann, "k").await, ["hers", "cancelled"]);

        act(&ann, "none", "post").await;
        assert_eq!(output_of(&ann, "none").await, ["finished"]);
        script(&ann, "broken", "trap").send().await.expect(500);
        assert_eq!(output_of(&ann, "broken").await, ["failed"]);

        act(&ann, "error", "start:fail").await;
        let end = Output::open(&ann, "error").await.next().await;
        assert_eq!(end["data"]["reason"], "failed");
        assert_eq!(end["data"]["problem"]["error"], "hoarse");

        act(&ann, "trap", "start:trap").await;
        let end = Output::open(&ann, "trap").await.next().await;
        assert_eq!(end["data"]["problem"]["code"], "trap");
        assert!(!end.to_string().contains("secret"), "{end}");
        let id = end["data"]["problem"]["invocation_id"].as_str().unwrap();
        app.server.logged(&[id, "a secret accident"]).await;

        // The first piece shows that the stream is open. After the deletion it would be refused.
        act(&ann, "last", "start:first,wait").await;
        let mut last = Output::open(&ann, "last").await;
        assert_eq!(last.next().await["data"]["payload"], "first");
        act(&bob, "end", "clear").await;
        assert_eq!(last.rest().await, ["deleted"]);
    });
}

#[test]
fn output_that_has_left_the_log_is_a_gap_or_an_error() {
    run(async {
        // not a shared one, whose other tests would lose their events
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let room = deploy(&server, "").await.object("r");
        act(&room, "old", "start:a").await;
        assert_eq!(output_of(&room, "old").await, ["a", "finished"]);
        act(&room, "long", "start:flood,z").await;
        idle(&room).await;

        assert_eq!(output_of(&room, "old").await, ["not-found"]);
        let mut long = Output::open(&room, "long").await;
        assert_eq!(long.next().await["event"], "gap");
        assert!(
            long.rest()
                .await
                .ends_with(&[json!("z"), json!("finished")])
        );
    });
}

#[test]
fn output_survives_its_leader_and_is_resumed_at_another_gateway() {
    run(async {
        let cluster = Plan::of(3).gateways(2).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let gateways = cluster.gateways();
        let rooms = deploy(&gateways[0], "").await;
        let room = rooms.object("r");
        act(&room, "k", "start:a,wait,b").await;
        let mut output = Output::open(&room, "k").await;
        let first = output.next().await;

        cluster.kill(Party::Host(cluster.leader_of(&rooms.name, "r").await));
        let again = output.next().await;
        assert_eq!(again["data"]["payload"], "a");
        assert!(again["data"]["attempt"].as_u64() > first["data"]["attempt"].as_u64());

        // A further change of the leader would add another attempt.
        open_gate(&rooms).await;
        let rest = output.rest().await;
        assert!(rest.ends_with(&[json!("b"), json!("finished")]), "{rest:?}");

        let elsewhere = rooms.through(&gateways[1]).object("r");
        let resumed = Output::resume(&elsewhere, "k", &again["position"]).await;
        assert_eq!(resumed.rest().await, rest);
    });
}
