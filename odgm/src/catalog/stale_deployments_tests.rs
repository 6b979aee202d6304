//! Deployments that commit after other changes of the catalog.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::access::{ApiKey, ChangeKey, KeyChange, Token};
use oprc_types::error::Code;
use oprc_types::id::ClassId;
use oprc_types::wire::{AuditedOperation, ChangeConfig};

use super::stale_deployments::{check_key, start};
use super::test_catalog::TestCatalog;
use crate::catalog::records::{
    CanaryRecord, CatalogChange, CatalogCommand, DeployRecord, PromoteRecord, RemoveRecord,
    RollbackRecord,
};

/// Begins a deployment of class `A`.
fn begin(catalog: &TestCatalog, digest: &'static str, at_ms: u64) -> DeployRecord {
    DeployRecord {
        class: "A".into(),
        digest: Bytes::from_static(digest.as_bytes()),
        start: Some(start(&catalog.state, "A", at_ms)),
        ..DeployRecord::default()
    }
}

fn run(catalog: &mut TestCatalog, command: CatalogCommand) -> Result<(), Code> {
    run_as(catalog, command, None, 0)
}

fn run_as(
    catalog: &mut TestCatalog,
    command: CatalogCommand,
    token_id: Option<u64>,
    at_ms: u64,
) -> Result<(), Code> {
    let mut operation = AuditedOperation::default();
    operation.initiator.token_id = token_id;
    let mut change = CatalogChange::requested(command, &operation);
    change.audit.as_mut().unwrap().at_ms = at_ms;
    let result = catalog.run_change(&change);
    result.map(drop).map_err(|problem| problem.kind())
}

fn commit(catalog: &mut TestCatalog, deploy: DeployRecord) -> Result<(), Code> {
    run(catalog, CatalogCommand::Deploy(deploy))
}

fn deploy(catalog: &mut TestCatalog, digest: &'static str, at_ms: u64) {
    commit(catalog, begin(catalog, digest, at_ms)).unwrap();
}

fn with_two_versions() -> TestCatalog {
    let mut catalog = TestCatalog::with_nodes(1);
    deploy(&mut catalog, "one", 1);
    deploy(&mut catalog, "two", 2);
    catalog
}

fn canary(deploy: DeployRecord) -> CatalogCommand {
    CatalogCommand::Canary(CanaryRecord { deploy, share: 10 })
}

fn rollback() -> CatalogCommand {
    CatalogCommand::Rollback(RollbackRecord {
        class: "A".into(),
        ..RollbackRecord::default()
    })
}

fn removal(purge: bool) -> CatalogCommand {
    CatalogCommand::Remove(RemoveRecord {
        class: "A".into(),
        purge,
        keeps_suspended: false,
        drained_at: None,
    })
}

#[test]
fn deployment_does_not_overwrite_a_later_change() {
    let base = with_two_versions();
    let promotion = CatalogCommand::Promote(PromoteRecord {
        class: "A".into(),
        ..PromoteRecord::default()
    });
    let earlier = || begin(&base, "earlier", 5);
    let mut anew = earlier();
    anew.start.as_mut().unwrap().class_id = ClassId::NONE;
    for later in [
        vec![CatalogCommand::Deploy(begin(&base, "fix", 11))],
        vec![rollback()],
        vec![canary(earlier()), rollback()],
        vec![canary(earlier()), promotion],
        vec![removal(false)],
        vec![removal(true)],
        vec![removal(true), CatalogCommand::Deploy(anew)],
    ] {
        let mut catalog = with_two_versions();
        let slow = begin(&catalog, "slow", 10);
        for command in &later {
            run(&mut catalog, command.clone()).unwrap();
        }
        let as_canary = run(&mut catalog, canary(slow.clone()));
        assert!(as_canary.is_err(), "{later:?}");
        assert_eq!(commit(&mut catalog, slow), Err(Code::Conflict), "{later:?}");
        // the host of the next deployment has a clock that is behind
        deploy(&mut catalog, "slow", 3);
    }
}

#[test]
fn later_and_repeated_deployments_succeed() {
    let mut catalog = with_two_versions();
    let first = begin(&catalog, "first", 10);
    let original = begin(&catalog, "second", 11);
    let repeated = begin(&catalog, "second", 12);
    for deploy in [first, repeated, original] {
        commit(&mut catalog, deploy).unwrap();
    }
    assert_eq!(catalog.view().class("A").unwrap().version, 4);
}

#[test]
fn expired_or_revoked_key_changes_no_class() {
    let mut catalog = with_two_versions();
    let of_key = |change| {
        let change = Some(change);
        CatalogCommand::ChangeKey(ChangeKey { change })
    };
    let create = |id| {
        of_key(KeyChange::Create(ApiKey {
            name: "ci".into(),
            scopes: vec!["deploy".into()],
            tokens: vec![Token::new(id, [1; 32]).hash()],
            expires_at_ms: 100,
            ..ApiKey::default()
        }))
    };
    run(&mut catalog, create(7)).unwrap();
    let rejected = Err(Code::Unauthenticated);
    let slow = CatalogCommand::Deploy(begin(&catalog, "slow", 10));
    assert_eq!(run_as(&mut catalog, slow.clone(), Some(7), 100), rejected);
    assert_eq!(run_as(&mut catalog, slow, Some(7), 99), Ok(()));
    let slower = CatalogCommand::Deploy(begin(&catalog, "slower", 11));
    run(&mut catalog, of_key(KeyChange::Revoke("ci".into()))).unwrap();
    run(&mut catalog, create(8)).unwrap(); // another key with the same name
    for command in [slower, rollback()] {
        assert_eq!(run_as(&mut catalog, command, Some(7), 99), rejected);
    }
}

#[test]
fn key_of_a_configuration_change_is_checked() {
    let catalog = with_two_versions();
    let check = |token_id| {
        let mut operation = AuditedOperation::default();
        operation.initiator.token_id = token_id;
        let command = CatalogCommand::ChangeConfig(ChangeConfig::default());
        let change = CatalogChange::requested(command, &operation);
        check_key(&catalog.state, &change).map_err(|problem| problem.kind())
    };
    let revoked = Some(7);
    let rejected = Err(Code::Unauthenticated);
    assert_eq!(check(revoked), rejected);
    assert_eq!(check(None), Ok(()));
}
