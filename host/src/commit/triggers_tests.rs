//! What triggers send for events.

#![allow(clippy::unwrap_used)]

use oprc_types::manifest::Manifest;
use serde_json::{Value, json};

use super::*;

fn class(triggers: &str) -> Class {
    let manifest = format!("[class.limits]\nmessages_max = 3\nwrite_kib = 1500\n{triggers}");
    Class {
        name: "Order".into(),
        settings: Manifest::parse(&manifest).unwrap().settings,
        ..Class::default()
    }
}

fn trigger(on: &str, subject: &str, values: bool, object: &str) -> String {
    format!(
        "[[class.trigger]]\non = [{on}]\n{subject}\nvalues = {values}\ncall = {{ class = \"Audit\", {object} method = \"record\" }}\n"
    )
}

fn event(
    event: TriggerEvent,
    subject: &str,
    old: Option<&'static str>,
    new: Option<&'static str>,
) -> TriggeringEvent {
    let bytes = |text: &'static str| Bytes::from_static(text.as_bytes());
    TriggeringEvent {
        kind: event,
        subject: subject.into(),
        old: old.map(bytes),
        new: new.map(bytes),
        is_omitted: false,
        problem: None,
    }
}

fn fired(
    class: &Class,
    events: &[TriggeringEvent],
) -> Result<Vec<(Option<String>, Value)>, Problem> {
    let name = ClassName::parse("Order").unwrap();
    let object = ObjectId::parse("o1").unwrap();
    let sent = messages(class, &name, &object, 7, events, |_| true)?
        .into_iter()
        .map(|message| {
            assert_eq!(
                (
                    message.class.as_str(),
                    message.method.as_str(),
                    message.due_ms
                ),
                ("Audit", "record", 0)
            );
            let payload: Value = serde_json::from_slice(&message.payload).unwrap();
            (
                message.object.map(|object| object.to_string()),
                payload[0].clone(),
            )
        });
    Ok(sent.collect())
}

#[test]
fn trigger_sends_what_changed() {
    let class = class(&trigger(
        "\"update\"",
        "field = \"total\"",
        true,
        "object = \"log\",",
    ));
    let update = event(TriggerEvent::Update, "total", Some("1"), Some("2"));
    let others = [
        event(TriggerEvent::Create, "total", None, Some("2")),
        event(TriggerEvent::Update, "other", None, None),
    ];
    let sent = fired(&class, &[vec![update], others.into()].concat()).unwrap();
    let expected = json!({
        "class": "Order", "object": "o1", "action": "update", "key": "total", "version": 7,
        "old": "MQ==", "new": "Mg==",
    });
    assert_eq!(sent, [(Some("log".to_owned()), expected)]);
}

#[test]
fn values_are_sent_only_if_configured_and_small_enough() {
    let without = class(&trigger("\"update\"", "field = \"*\"", false, ""));
    let sent = fired(
        &without,
        &[event(TriggerEvent::Update, "k", Some("1"), Some("2"))],
    )
    .unwrap();
    assert_eq!(sent[0].0, None, "a function");
    assert_eq!(
        (&sent[0].1["old"], &sent[0].1["new"]),
        (&Value::Null, &Value::Null)
    );
    let with = class(&trigger("\"update\"", "field = \"*\"", true, ""));
    let large = |class: &Class, bytes| {
        let mut events = FieldEvents::new(class);
        let new = Some(vec![0; bytes].into());
        events.add("k", Some(Bytes::new()), new).unwrap();
        let events: Vec<_> = events.by_key.into_values().collect();
        let change = fired(class, &events).unwrap().remove(0).1;
        (change["new"].is_string(), change["omitted"] == true)
    };
    assert_eq!(large(&with, VALUES_BYTES_MAX), (true, false));
    assert_eq!(large(&with, VALUES_BYTES_MAX + 1), (false, true));
    assert_eq!(large(&without, VALUES_BYTES_MAX + 1), (false, false));
}

#[test]
fn method_events_fire_and_may_call_the_same_id() {
    let class = class(&trigger(
        "\"complete\", \"error\"",
        "method = \"pay\"",
        true,
        "object = \"$id\",",
    ));
    let done = event(TriggerEvent::Complete, "pay", None, Some("{}"));
    let failed = TriggeringEvent {
        problem: Some("\"no money\"".into()),
        ..event(TriggerEvent::Error, "pay", None, None)
    };
    let sent = fired(
        &class,
        &[
            done,
            failed,
            event(TriggerEvent::Complete, "value", None, None),
        ],
    )
    .unwrap();
    assert_eq!(sent.len(), 2);
    assert_eq!(sent[0].0.as_deref(), Some("o1"));
    assert_eq!(
        (&sent[0].1["method"], &sent[0].1["key"]),
        (&json!("pay"), &Value::Null)
    );
    assert_eq!(
        (&sent[1].1["action"], &sent[1].1["problem"]),
        (&json!("error"), &json!("\"no money\""))
    );
}

#[test]
fn messages_of_triggers_are_limited() {
    let class = class(&trigger("\"create\"", "field = \"*\"", true, ""));
    let events = |count| vec![event(TriggerEvent::Create, "k", None, Some("1")); count];
    assert_eq!(fired(&class, &events(3)).unwrap().len(), 3);
    assert_eq!(
        fired(&class, &events(4)).unwrap_err().kind(),
        Code::WriteLimit
    );
    let large = TriggeringEvent {
        new: Some(vec![0; 500 * 1024].into()),
        ..event(TriggerEvent::Create, "k", None, None)
    };
    assert_eq!(fired(&class, &vec![large.clone(); 2]).unwrap().len(), 2);
    assert_eq!(
        fired(&class, &vec![large; 3]).unwrap_err().kind(),
        Code::WriteLimit
    );
}
