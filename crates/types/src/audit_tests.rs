//! Tests of the descriptions for the audit log.

#![allow(clippy::unwrap_used)]

use super::*;
use crate::access::{ApiKey, RotateKey, Token};
use crate::catalog::{ConfigEntry, ConfigValue};
use crate::id::GroupId;
use crate::limits::{CONFIG_NAME_BYTES_MAX, CONFIG_VALUES_MAX};
use crate::wire::{
    BeginVerification, PauseCommits, Promotion, ReadStatus, Rollback, WorkFilter, WorkVerb,
};

fn described(op: &Op) -> AuditedOperation {
    let initiator = Initiator {
        caller: "key:ci".into(),
        ..Initiator::default()
    };
    let operation = describe(op, &initiator).remove(0);
    assert_eq!(operation.initiator.caller, "key:ci");
    operation
}

/// An operation with the name, the subject and the details of its record.
type Case = (Op, &'static str, &'static str, &'static str);

fn class_changes() -> Vec<Case> {
    let deploy = Deploy {
        classes: vec![ClassDeployment {
            class: "A".into(),
            ..ClassDeployment::default()
        }],
        force: true,
        ..Deploy::default()
    };
    let canary = Deploy {
        force: false,
        canary_percent: Some(10),
        ..deploy.clone()
    };
    let suspension = |method: Option<&str>, suspended| {
        let method = method.map(str::to_owned);
        Op::ChangeSuspension(ChangeSuspension {
            class: "A".into(),
            method,
            suspended,
        })
    };
    let remove = |purge| {
        Op::RemoveClass(RemoveClass {
            class: "A".into(),
            purge,
            keeps_suspended: false,
            force: false,
        })
    };
    vec![
        (
            Op::Deploy(Box::new(deploy)),
            "deploy",
            "A",
            r#"{"force":true}"#,
        ),
        (
            Op::Deploy(Box::new(canary)),
            "deploy-canary",
            "A",
            r#"{"percent":10}"#,
        ),
        (
            Op::Promote(Promotion {
                classes: vec!["A".into()],
                ..Promotion::default()
            }),
            "promote-canary",
            "A",
            "",
        ),
        (
            Op::RollBack(Rollback {
                classes: vec!["A".into()],
                version: Some(3),
                ..Rollback::default()
            }),
            "roll-back",
            "A",
            r#"{"to":3}"#,
        ),
        (remove(false), "remove-class", "A", ""),
        (remove(true), "purge-class", "A", ""),
        (suspension(None, true), "begin-read-only", "A", ""),
        (suspension(None, false), "end-read-only", "A", ""),
        (
            suspension(Some("m"), true),
            "begin-quarantine",
            "A",
            r#"{"method":"m"}"#,
        ),
        (
            suspension(Some("m"), false),
            "end-quarantine",
            "A",
            r#"{"method":"m"}"#,
        ),
    ]
}

fn repairs_and_host_changes() -> Vec<Case> {
    let purge = ChangeWork {
        filter: WorkFilter {
            class: "A".into(),
            ..WorkFilter::default()
        },
        verb: WorkVerb::Purge as i32,
        ..ChangeWork::default()
    };
    let retry = ChangeWork {
        filter: WorkFilter {
            object: Some("b".into()),
            kinds: vec![WorkKind::Lock as i32],
            ..purge.filter.clone()
        },
        verb: WorkVerb::Retry as i32,
        uses_latest: true,
        ..ChangeWork::default()
    };
    let trusted = Some(TrustedReplica {
        group: GroupId(3),
        node: 0xab,
    });
    let step = Some(BackupStep::Pause(PauseCommits {}));
    let host = |state| {
        Op::SetHost(SetHost {
            node: 0xab,
            state: state as i32,
        })
    };
    vec![
        (host(NodeState::Draining), "drain-host", "ab", ""),
        (host(NodeState::Live), "undrain-host", "ab", ""),
        (host(NodeState::Removed), "remove-host", "ab", ""),
        (Op::ChangeWork(purge), "purge-work", "A", ""),
        (
            Op::ChangeWork(retry),
            "retry-work",
            "A/b",
            r#"{"kind":["lock"],"latest":true}"#,
        ),
        (
            Op::VerifyReplicas(BeginVerification::default()),
            "verify-replicas",
            "",
            "",
        ),
        (
            Op::Backup(BackupRequest { backup: 1, step }),
            "create-backup",
            "",
            "",
        ),
        (
            Op::VerifyReplicas(BeginVerification { trusted }),
            "verify-replicas",
            "",
            r#"{"group":3,"trusted":"00000000000000ab"}"#,
        ),
    ]
}

#[test]
fn operation_names_its_subject_and_details() {
    for (op, name, subject, details) in class_changes()
        .into_iter()
        .chain(repairs_and_host_changes())
    {
        let operation = described(&op);
        let AuditedOperation {
            class,
            object,
            host,
            ..
        } = &operation;
        let subject_of = match (object.as_str(), *host) {
            ("", 0) => class.clone(),
            ("", host) => format!("{host:x}"),
            (object, _) => format!("{class}/{object}"),
        };
        assert_eq!(
            (operation.name.as_str(), subject_of.as_str()),
            (name, subject)
        );
        assert_eq!(operation.details, details, "{name}");
    }
    assert!(describe(&Op::ReadStatus(ReadStatus {}), &Initiator::default()).is_empty());
}

#[test]
fn changes_of_keys_are_described_without_their_secrets() {
    let token = Token::new(0xab, [7; 32]);
    let hash = token.hash();
    let key = ApiKey {
        name: "shop".into(),
        scopes: vec!["read".into(), "write:Order".into()],
        tokens: vec![hash.clone()],
        ..ApiKey::default()
    };
    let rotate = RotateKey {
        name: "shop".into(),
        token: hash.clone(),
        previous_valid_until_ms: 5,
    };
    for (change, name, details) in [
        (
            KeyChange::Create(key),
            "create-key",
            r#"{"scopes":["read","write:Order"],"token":"oprc_00000000000000ab"}"#,
        ),
        (
            KeyChange::Rotate(rotate),
            "rotate-key",
            r#"{"previous_valid_until_ms":5,"token":"oprc_00000000000000ab"}"#,
        ),
        (KeyChange::Revoke("shop".into()), "revoke-key", ""),
        (KeyChange::Confirm("shop".into()), "confirm-key", ""),
    ] {
        let operation = described(&Op::ChangeKey(ChangeKey {
            change: Some(change),
        }));
        assert_eq!(
            (operation.name.as_str(), operation.key.as_str()),
            (name, "shop")
        );
        assert_eq!(operation.details, details);
        assert!(
            !operation.details.contains("0707"),
            "the secret part of the token"
        );
    }
}

#[test]
fn change_of_secrets_is_described_by_names() {
    let value = Some(ConfigValue::Text("hidden".into()));
    let entry = ConfigEntry {
        name: "API_KEY".into(),
        value,
        changed_at_ms: 1,
    };
    let change = ChangeConfig {
        class: "A".into(),
        set: vec![entry],
        removed: vec!["OLD".into()],
        secret: true,
        ..ChangeConfig::default()
    };
    assert!(!format!("{change:?}").contains("hidden"));
    let operation = described(&Op::ChangeConfig(change));
    assert_eq!(
        (operation.name.as_str(), operation.class.as_str()),
        ("change-secrets", "A")
    );
    assert_eq!(
        operation.details,
        r#"{"removed":["OLD"],"set":["API_KEY"]}"#
    );
}

#[test]
fn deployment_names_its_security_settings() {
    let manifest = r#"
        [class]
        name = "A"
        [class.allow]
        http = ["https://a.example"]
        classes = []
        callers = ["B*"]
        atomic_callers = ["Bank"]
        methods = ["get"]
        functions = ["quote"]
        [class.config]
        LEVEL = "hidden"
        [class.socket]
        on_connect = "join"
        needs_read = false
        [[class.trigger]]
        on = ["update"]
        field = "balance"
        values = true
        call = { class = "A", object = "log", method = "record" }
    "#;
    let settings = crate::manifest::Manifest::parse(manifest).unwrap().settings;
    let origins = settings.http_origins.clone();
    let operation = described(&Op::Deploy(Box::new(Deploy {
        classes: vec![ClassDeployment {
            settings,
            ..ClassDeployment::default()
        }],
        ..Deploy::default()
    })));
    assert_eq!(
        serde_json::from_str::<Value>(&operation.details).unwrap(),
        json!({
            "http": origins, "classes": "(none)", "callers": ["B*"], "atomic_callers": ["Bank"], "config": ["LEVEL"],
            "methods": ["get"], "functions": ["quote"], "triggers_with_values": ["A"], "sockets_without_read": true,
        })
    );
}

#[test]
fn each_class_has_the_accepted_changes_that_are_not_those_of_another() {
    let classes = ["A", "B"].map(str::to_owned);
    let accepted = ["A.m:removed", "B:recompile", "C.trigger-1:x"].map(str::to_owned);
    let part = |class| ClassDeployment {
        class,
        ..ClassDeployment::default()
    };
    let deploy = Op::Deploy(Box::new(Deploy {
        classes: classes.clone().map(part).into(),
        accepted: accepted.to_vec(),
        ..Deploy::default()
    }));
    let rollback = Op::RollBack(Rollback {
        classes: classes.to_vec(),
        accepted: accepted.to_vec(),
        ..Rollback::default()
    });
    for op in [deploy, rollback] {
        let records = describe(&op, &Initiator::default());
        let details: Vec<_> = records.iter().map(|it| it.details.as_str()).collect();
        assert_eq!(
            details,
            [
                r#"{"accept":["A.m:removed","C.trigger-1:x"]}"#,
                r#"{"accept":["B:recompile","C.trigger-1:x"]}"#
            ]
        );
    }
}

#[test]
fn largest_change_of_a_configuration_is_described_completely() {
    let name = "x".repeat(CONFIG_NAME_BYTES_MAX);
    let entry = ConfigEntry {
        name: name.clone(),
        ..ConfigEntry::default()
    };
    let mut operation = described(&Op::ChangeConfig(ChangeConfig {
        set: vec![entry; CONFIG_VALUES_MAX],
        removed: vec![name.clone(); CONFIG_VALUES_MAX],
        ..ChangeConfig::default()
    }));
    assert_eq!(
        operation.details.matches(&name).count(),
        2 * CONFIG_VALUES_MAX
    );
    assert!(check_size(&operation).is_ok());
    operation.details = "x".repeat(AUDIT_DETAILS_BYTES_MAX);
    assert!(check_size(&operation).is_ok());
    operation.details.push('x');
    assert!(check_size(&operation).is_err());
}
