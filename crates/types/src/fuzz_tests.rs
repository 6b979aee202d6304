//! Texts and messages from outside are rejected, or read as a value that has one form.

use std::borrow::Cow;
use std::fmt::Debug;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message as _;

use crate::access::{Scope, Token};
use crate::egress::{Destination, Network, Origin, Scheme};
use crate::error::{Code, Problem};
use crate::events::EventCursor;
use crate::manifest::Manifest;
use crate::printable::printable;
use crate::schedules::Timetable;
use crate::schema::Schema;
use crate::wire::{
    Answer, ClassDeployment, Deploy, Header, Invoke, Invoked, Op, Reply, Request, Trace, TurnAge,
};

/// Lines of a manifest. Most of them are valid alone, and few together.
fn manifest() -> impl Strategy<Value = String> {
    let tables = [
        "[class]",
        "[class.limits]",
        "[class.allow]",
        "[class.messages]",
        "[class.turns]",
        "[[class.trigger]]",
        "[[class.index]]",
        "[[class.schedule]]",
        "[class.socket]",
    ];
    let keys = [
        "name",
        "component",
        "grid",
        "readonly",
        "atomic",
        "deterministic",
        "colocate",
        "expire_after_hours",
        "instances",
        "cpu_ms",
        "rate",
        "burst",
        "http",
        "tcp",
        "networks",
        "classes",
        "callers",
        "attempts",
        "on_stuck",
        "on",
        "field",
        "fields",
        "method",
        "call",
        "values",
        "cron",
        "function",
        "arguments",
        "on_message",
        "a.b",
    ];
    let values = [
        "0",
        "1",
        "-1",
        "9223372036854775807",
        "99999999999999999999",
        "true",
        "1979-05-27",
        "\"default\"",
        "\"Counter\"",
        "\"a*\"",
        "\"prefix\"",
        "\"hold\"",
        "\"*/5 0-12 * jan,2 1-5\"",
        "[]",
        "[\"a\", \"b\"]",
        "[\"-a#/b\"]",
        "[\"Counter\", \"*\"]",
        "[\"create\"]",
        "[\"error\"]",
        "[\"https://*.A.example:443\", \"http://[::ffff:10.0.0.1]\"]",
        "[\"10.0.0.0/8\", \"::1\"]",
        "{ partitions = 4, replicas = 1 }",
        "{ class = \"Audit\", method = \"m\" }",
    ];
    let entry = (
        prop::sample::select(keys.to_vec()),
        prop::sample::select(values.to_vec()),
    );
    let line = prop_oneof![
        12 => entry.prop_map(|(key, value)| format!("{key} = {value}")),
        4 => prop::sample::select(tables.to_vec()).prop_map(str::to_owned),
        1 => "[ -~é]{0,12}",
    ];
    prop::collection::vec(line, 0..8).prop_map(|lines| lines.join("\n"))
}

fn requests() -> Vec<Vec<u8>> {
    let invoke = Invoke {
        class: "Counter".into(),
        object: Some("alice".into()),
        method: "increment".into(),
        payload: Bytes::from_static(b"{\"by\": 1}"),
        headers: vec![Header {
            name: "x-a".into(),
            value: "b".into(),
        }],
        readonly: Some(false),
        age: Some(TurnAge {
            begun_ms: 7,
            number: 8,
        }),
        ..Invoke::default()
    };
    let settings = Manifest::default().settings;
    let deploy = Deploy {
        classes: vec![ClassDeployment {
            class: "Counter".into(),
            settings,
            ..ClassDeployment::default()
        }],
        ..Deploy::default()
    };
    let request = |op| Request {
        version: crate::version::ClusterVersion::NEWEST.0,
        correlation: 300,
        reply_to: 7,
        timeout_ms: 10_000,
        trace: Some(Trace {
            id_high: 1,
            ..Trace::default()
        }),
        op: Some(op),
        ..Request::default()
    };
    [Op::Invoke(invoke), Op::Deploy(Box::new(deploy))]
        .map(|op| request(op).encode_to_vec())
        .into()
}

fn replies() -> Vec<Vec<u8>> {
    let invoked = Invoked {
        payload: Some(Bytes::from_static(b"5")),
        version: Some(3),
        ..Invoked::default()
    };
    let problem = Problem::new(Code::Invalid, "detail")
        .on("invoke", "Counter/alice")
        .hint("hint");
    let reply = Reply {
        version: crate::version::ClusterVersion::NEWEST.0,
        correlation: 300,
        ..Reply::default()
    };
    let success = Reply {
        answer: Some(Answer::Invoked(invoked)),
        ..reply.clone()
    };
    let failure = Reply {
        problem: Some(problem),
        ..reply
    };
    vec![success.encode_to_vec(), failure.encode_to_vec()]
}

/// Messages with up to three changed bytes, some of them without their end.
fn damaged(messages: Vec<Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    let changes = prop::collection::vec((any::<Index>(), any::<u8>()), 0..4);
    let fields = (
        prop::sample::select(messages),
        changes,
        prop::option::of(any::<Index>()),
    );
    fields.prop_map(|(mut bytes, changes, end)| {
        for (position, byte) in changes {
            let position = position.index(bytes.len());
            bytes[position] = byte;
        }
        bytes.truncate(end.map_or(bytes.len(), |end| end.index(bytes.len())));
        bytes
    })
}

/// Checks that a message is rejected, or written as it was read.
fn check_message<M: prost::Message + Default + PartialEq + Debug>(
    bytes: &[u8],
) -> Result<(), TestCaseError> {
    if let Ok(message) = M::decode(bytes) {
        prop_assert_eq!(M::decode(message.encode_to_vec().as_slice()), Ok(message));
    }
    Ok(())
}

proptest! {
    /// The host parses the stored origins and networks again.
    #[test]
    fn accepted_manifest_has_valid_settings(text in manifest()) {
        if let Ok(Manifest { settings, .. }) = Manifest::parse(&text) {
            let egress = settings.egress_policy().unwrap();
            prop_assert_eq!(egress.tcp_addresses(), settings.tcp_addresses);
            prop_assert_eq!(egress.origins(), settings.http_origins);
            prop_assert_eq!(egress.networks(), settings.networks);
            prop_assert!(settings.limits.cpu_ms > 0 && settings.limits.memory_mib > 0);
            prop_assert!(settings.indexes.iter().all(|index| !index.fields.is_empty()));
        }
    }

    #[test]
    fn accepted_cron_expression_has_later_times(
        cron in "([*0-9]{1,2}([-/,][0-9]{1,2}){0,2} ){4}[*0-7](-[a-z]{3})?",
        timezone in prop::sample::select(&["UTC", "Australia/Lord_Howe", "America/Asuncion"][..]),
        after_ms in 946_684_800_000..4_102_444_800_000_u64,
    ) {
        if let Ok(timetable) = Timetable::parse(&cron, timezone) {
            let next_ms = timetable.next_after(after_ms).unwrap();
            prop_assert!(next_ms > after_ms);
            prop_assert_eq!(timetable.next_after(next_ms - 1), Some(next_ms));
            prop_assert_eq!(timetable.last_between(after_ms, next_ms), Some(next_ms));
        }
    }

    #[test]
    fn damaged_request_is_rejected_or_has_one_form(bytes in damaged(requests())) {
        check_message::<Request>(&bytes)?;
    }

    #[test]
    fn damaged_reply_is_rejected_or_has_one_form(bytes in damaged(replies())) {
        check_message::<Reply>(&bytes)?;
    }

    #[test]
    fn accepted_token_is_complete(text in "oprc_[0-9a-f]{15,17}_?[0-9a-f_]{62,66}") {
        if let Some(token) = Token::parse(&text) {
            prop_assert_eq!(token.reveal(), text);
        }
    }

    #[test]
    fn scope_is_rejected_or_survives_round_trip(
        action in "(read|invoke|deploy|admin|http|Read)?:?",
        subject in "[A-Za-z0-9*:_-]{0,8}|public|(https?://)?[\\[\\]a-z0-9.:*/]{0,24}",
    ) {
        let text = action + &subject;
        if let Ok(scope) = Scope::parse(&text) {
            prop_assert_eq!(Scope::parse(&scope.to_string()), Ok(scope));
        }
    }

    #[test]
    fn origins_and_networks_have_one_form(text in "(https?://)?[\\[\\]a-z0-9.:*@%/_-]{0,24}") {
        if let Ok(origin) = Origin::parse(&text) {
            prop_assert_eq!(Origin::parse(&origin.to_string()), Ok(origin));
        }
        if let Ok(network) = Network::parse(&text) {
            prop_assert_eq!(Network::parse(&network.to_string()), Ok(network));
        }
        let _ = Destination::parse(Scheme::Https, &text);
    }

    #[test]
    fn event_id_is_rejected_or_survives_round_trip(text in "AQ[A-Za-z0-9_-]{0,40}|\\PC{0,20}") {
        if let Ok(cursor) = EventCursor::parse(&text) {
            prop_assert_eq!(EventCursor::parse(&cursor.id()), Ok(cursor));
        }
    }

    #[test]
    fn schema_is_rejected_or_survives_round_trip(
        text in r#"\{("(type|const|default|minimum|items|anyOf)":(null|-?[0-9]|"array"|\{\}|\[\{\}\]),){0,3}"title":""\}"#,
    ) {
        if let Ok(schema) = serde_json::from_str::<Schema>(&text) {
            let written = serde_json::to_string(&schema).unwrap();
            prop_assert_eq!(serde_json::from_str::<Schema>(&written).unwrap(), schema);
        }
    }

    #[test]
    fn printable_text_has_no_harmful_characters(text: String) {
        let shown = printable(&text).into_owned();
        prop_assert!(matches!(printable(&shown), Cow::Borrowed(_)), "{:?}", shown);
    }
}
