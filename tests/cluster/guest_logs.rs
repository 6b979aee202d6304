//! The guest logs of several hosts can be listed and followed as one log, also while hosts restart.
//! A call that crosses hosts has one trace.

use std::collections::BTreeSet;

use oprc_tests::{Class, Collector, Events, PATIENCE, Party, Plan, Span, eventually, guests, run};
use serde_json::{Value, json};
use tokio::time::timeout;

const OBJECTS: usize = 24;

async fn say(class: &Class, at: usize, text: &str) {
    let call = class
        .object(format!("o{at}"))
        .method("say")
        .json(&json!({ "out": text, "err": "" }));
    // calls fail when their host dies
    eventually(&format!("{text} is printed"), || async {
        let reply = call.clone().try_send().await.ok()?;
        (reply.status == 204).then_some(())
    })
    .await;
}

fn nodes(lines: &[Value]) -> BTreeSet<String> {
    lines
        .iter()
        .map(|line| line["host"].as_str().unwrap().to_owned())
        .collect()
}

fn texts(lines: &[Value]) -> BTreeSet<String> {
    lines
        .iter()
        .map(|line| line["line"].as_str().unwrap().to_owned())
        .collect()
}

/// Follows until every object's line that begins so has come; a host that has forgotten its lines
/// reports a gap.
async fn take(events: &mut Events, beginning: &str) -> Vec<Value> {
    let mut lines = Vec::new();
    let mut texts = BTreeSet::new();
    while texts.len() < OBJECTS {
        let next = timeout(PATIENCE, events.next())
            .await
            .expect("lines arrive in time");
        let block = next.expect("the stream stays open");
        let text = block.data["line"].as_str().unwrap_or_default().to_owned();
        if block.name.is_empty() && text.starts_with(beginning) {
            texts.insert(text);
            lines.push(block.data);
        }
    }
    lines
}

#[test]
#[ignore = "slow"]
fn lines_of_all_hosts_are_one_list_and_one_stream() {
    run(async {
        let cluster = Plan::of(3).groups("3").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Said", guests::prober(), "").await;
        let path = format!("/classes/{}/logs", class.name);
        let mut events = Events::follow(&class.http, &path).await.unwrap();
        for at in 0..OBJECTS {
            say(&class, at, &format!("first {at}")).await;
        }
        let followed = take(&mut events, "first").await;
        assert!(nodes(&followed).len() > 1, "objects are spread over hosts");
        let read = eventually("every host gives its lines", || async {
            let read = class
                .http
                .get(format!("/api/v1{path}"))
                .send()
                .await
                .expect(200)
                .json();
            let items = read["items"].as_array().unwrap();
            // a retried turn prints again
            (read["missing"] == json!([]) && texts(items) == texts(&followed)).then_some(read)
        })
        .await;
        let items = read["items"].as_array().unwrap();
        assert!(nodes(items).is_superset(&nodes(&followed)));
        let different: BTreeSet<String> = items.iter().map(Value::to_string).collect();
        assert_eq!(different.len(), items.len(), "no line is given twice");
        assert!(
            items
                .iter()
                .map(|line| line["time_us"].as_u64().unwrap())
                .is_sorted()
        );
        // a host dies and restarts: the stream continues with the available lines
        let host = cluster.leader_of(&class.name, "o0").await;
        cluster.kill(Party::Host(host));
        for at in 0..OBJECTS {
            say(&class, at, &format!("second {at}")).await;
        }
        take(&mut events, "second").await;
        cluster.start_host(host).await;
        cluster.settled(3).await;
        for at in 0..OBJECTS {
            say(&class, at, &format!("third {at}")).await;
        }
        take(&mut events, "third").await;
    });
}

#[test]
#[ignore = "slow"]
fn trace_spans_several_hosts() {
    run(async {
        let collector = Collector::start().await;
        let endpoint = collector.endpoint();
        let args = ["--otlp-endpoint", &endpoint];
        let cluster = Plan::of(3)
            .groups("3")
            .host_args(&args)
            .gateway_args(&args)
            .start()
            .await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Traced", guests::caller(), "").await;
        // leaders may be moved at any time: only the trace says which way a call went
        for at in 0..100 {
            let other = format!("b{at}");
            let wanted = json!({ "class": class.name, "id": other, "method": "add", "payload": "{\"by\": 1}" });
            let reply = class.object("a").invoke("ask", wanted).await.expect(200);
            let trace = reply
                .header("traceparent")
                .unwrap()
                .split('-')
                .nth(1)
                .unwrap()
                .to_owned();
            let outer = format!("turn {}/ask", class.name);
            let inner = format!("turn {}/add", class.name);
            let way = eventually("the trace is whole", || async {
                let spans = collector.of(&trace);
                let parent = |of: &Span| spans.iter().find(|span| span.id == of.parent).cloned();
                let turn = spans.iter().find(|span| span.name == inner)?;
                let call = parent(turn)?;
                let guest = parent(&call)?;
                let caller = parent(&guest)?;
                let caller_parent = parent(&caller)?;
                Some([call, guest, caller, caller_parent])
            })
            .await;
            let names = way.each_ref().map(|span| span.name.as_str());
            assert_eq!(names, ["mesh call", "guest", &*outer, "mesh call"]);
            let [call, .., caller_parent] = way;
            let [here, there] = [&caller_parent, &call].map(|span| &span.attributes["oprc.host"]);
            assert_eq!(call.attributes["oprc.local"], (here == there).to_string());
            if here != there {
                return;
            }
        }
        panic!("all objects are led by one of three hosts");
    });
}
