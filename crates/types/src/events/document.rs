//! JSON documents of events, the same on the mesh and at the gateway.

use crate::json::{write_fields, write_string, write_value};
use crate::wire::{Event, EventValues, Tag};

/// Writes the members of an event's document after its id: `,"class":...}`. A caller that sends one
/// event under several ids writes them once. The text has no line breaks, as server-sent events
/// require.
pub fn write_members(out: &mut Vec<u8>, class: &str, event: &Event) {
    let from = out.len();
    out.extend_from_slice(b",\"class\":");
    write_string(out, class);
    out.extend_from_slice(b",\"object\":");
    write_string(out, &event.object);
    let Tag {
        incarnation,
        version,
    } = event.tag;
    let action = event.action().as_str();
    let text = format!(
        ",\"version\":{version},\"incarnation\":{incarnation},\"action\":\"{action}\",\"changes\":["
    );
    out.extend_from_slice(text.as_bytes());
    for (at, change) in event.changes.iter().enumerate() {
        out.extend_from_slice(if at > 0 { b",{\"key\":" } else { b"{\"key\":" });
        write_string(out, &change.key);
        out.extend_from_slice(format!(",\"action\":\"{}\"}}", change.action().as_str()).as_bytes());
    }
    out.push(b']');
    if event.unlisted > 0 {
        out.extend_from_slice(format!(",\"unlisted\":{}", event.unlisted).as_bytes());
    }
    if let Some(values) = &event.values {
        out.extend_from_slice(b",\"values\":");
        write_values(out, values);
    }
    if let Some(task) = &event.task {
        out.extend_from_slice(b",\"task\":{\"key\":");
        write_string(out, &task.key);
        out.extend_from_slice(format!(",\"attempt\":{}}}", task.attempt).as_bytes());
    }
    out.extend_from_slice(b",\"emitted\":[");
    for (at, emitted) in event.emitted.iter().enumerate() {
        out.extend_from_slice(if at > 0 {
            b",{\"topic\":"
        } else {
            b"{\"topic\":"
        });
        write_string(out, &emitted.topic);
        out.extend_from_slice(b",\"payload\":");
        write_value(out, &emitted.payload);
        out.push(b'}');
    }
    out.extend_from_slice(b"]}");
    // JSON payloads are written as they are, and may have line breaks between their tokens
    for byte in out[from..]
        .iter_mut()
        .filter(|byte| matches!(byte, b'\n' | b'\r'))
    {
        *byte = b' ';
    }
}

/// Writes the values of an event: the version that was read, and the fields.
fn write_values(out: &mut Vec<u8>, values: &EventValues) {
    let Tag {
        incarnation,
        version,
    } = values.tag;
    out.extend_from_slice(
        format!("{{\"version\":{version},\"incarnation\":{incarnation},\"fields\":").as_bytes(),
    );
    write_fields(
        out,
        values
            .fields
            .iter()
            .map(|field| (field.key.as_str(), &*field.value)),
    );
    if !values.omitted.is_empty() {
        out.extend_from_slice(b",\"omitted\":[");
        for (at, key) in values.omitted.iter().enumerate() {
            if at > 0 {
                out.push(b',');
            }
            write_string(out, key);
        }
        out.push(b']');
    }
    out.push(b'}');
}

/// The JSON document of an event.
pub fn document(id: &str, class: &str, event: &Event) -> Vec<u8> {
    let mut out = Vec::with_capacity(256);
    out.extend_from_slice(b"{\"id\":");
    write_string(&mut out, id);
    write_members(&mut out, class, event);
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Emitted, Field, FieldAction, FieldChange, ObjectAction};

    #[test]
    fn event_document_is_one_line_of_json() {
        let emitted = |topic: &str, payload: &'static [u8]| Emitted {
            topic: topic.into(),
            payload: bytes::Bytes::from_static(payload),
            notice: None,
        };
        let event = Event {
            seq: 7,
            object: "alice".into(),
            tag: Tag {
                incarnation: 4096,
                version: 3,
            },
            action: ObjectAction::Update as i32,
            changes: vec![FieldChange {
                key: "a\"b".into(),
                action: FieldAction::Create as i32,
            }],
            unlisted: 2,
            emitted: vec![
                emitted("json", b"{\n\"a\": [1,\r\n2]}"),
                emitted("text", b"x\ny"),
                emitted("b", b"\xff"),
            ],
            ..Event::default()
        };
        let text = String::from_utf8(document("X", "Counter", &event)).unwrap();
        let expected = concat!(
            r#"{"id":"X","class":"Counter","object":"alice","version":3,"incarnation":4096,"action":"update","#,
            r#""changes":[{"key":"a\"b","action":"create"}],"unlisted":2,"emitted":["#,
            r#"{"topic":"json","payload":{ "a": [1,  2]}},{"topic":"text","payload":{"$text":"x\ny"}},"#,
            r#"{"topic":"b","payload":{"$base64":"/w=="}}]}"#
        );
        assert_eq!(text, expected);
        serde_json::from_str::<serde_json::Value>(&text).unwrap();
    }

    #[test]
    fn values_have_the_version_that_was_read() {
        let values = |values: EventValues| {
            let event = Event {
                values: Some(values),
                ..Event::default()
            };
            let text = String::from_utf8(document("X", "C", &event)).unwrap();
            let (_, values) = text.split_once(r#","values":"#).unwrap();
            values.strip_suffix(r#","emitted":[]}"#).unwrap().to_owned()
        };
        assert_eq!(
            values(EventValues::default()),
            r#"{"version":0,"incarnation":0,"fields":{}}"#
        );
        let field = |key: &str, value: &'static [u8]| Field {
            key: key.into(),
            value: value.into(),
        };
        let read = EventValues {
            tag: Tag {
                incarnation: 4096,
                version: 3,
            },
            fields: vec![field("a", b"{\n\"b\": 1}"), field("c", b"x\ny")],
            ..EventValues::default()
        };
        let fields =
            r#"{"version":3,"incarnation":4096,"fields":{"a":{ "b": 1},"c":{"$text":"x\ny"}}"#;
        assert_eq!(values(read.clone()), format!("{fields}}}"));
        let omitted = vec!["d".to_owned(), "e\"".to_owned()];
        assert_eq!(
            values(EventValues { omitted, ..read }),
            format!(r#"{fields},"omitted":["d","e\""]}}"#)
        );
    }
}
