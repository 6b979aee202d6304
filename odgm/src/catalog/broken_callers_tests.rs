//! Which changes of a class break its callers, and how a deployer accepts them.

#![allow(clippy::unwrap_used)]

use oprc_types::wit_types::WitType::{self, U32, U64};

use super::*;

fn method(name: &str, params: &[(&str, WitType)], result: Option<&WitType>) -> Method {
    let params = params
        .iter()
        .map(|(name, ty)| ((*name).to_owned(), ty.clone()));
    Method::from_wit(name, &params.collect::<Vec<_>>(), result)
}

fn add() -> Method {
    method("add", &[("by", U64)], Some(&U64))
}

fn value() -> Method {
    Method {
        readonly: true,
        ..method("value", &[], Some(&U64))
    }
}

fn class(methods: Vec<Method>) -> Class {
    Class {
        name: "C".into(),
        version: 3,
        methods,
        ..Class::default()
    }
}

fn deployment(methods: Vec<Method>) -> DeployRecord {
    DeployRecord {
        methods,
        keep_methods: true,
        ..DeployRecord::default()
    }
}

fn check(before: &Class, deploy: &DeployRecord) -> Result<Vec<String>, Problem> {
    check_callers(before, deploy, ClusterVersion::NEWEST)
}

fn names(before: &Class, deploy: &DeployRecord) -> Vec<String> {
    let changes = breaking_changes(before, deploy, ClusterVersion::NEWEST);
    changes.into_iter().map(|(name, _)| name).collect()
}

/// The error if the methods `add` and `value` are replaced by `after`.
fn error(after: Vec<Method>) -> Option<String> {
    let problem = check(&class(vec![add(), value()]), &deployment(after)).err()?;
    assert_eq!(problem.kind(), Code::Conflict);
    Some(problem.detail)
}

#[test]
fn compatible_changes_are_accepted() {
    assert_eq!(error(vec![add(), value()]), None);
    assert_eq!(error(vec![add(), method("more", &[], None), value()]), None);
    let readonly = Method {
        readonly: true,
        ..add()
    };
    assert_eq!(error(vec![readonly, value()]), None);
}

#[test]
fn error_lists_each_broken_method_and_its_change() {
    let detail = error(vec![]).unwrap();
    assert!(detail.contains("version 3 of class C"), "{detail}");
    assert!(
        detail.ends_with(": add(by: uint64): uint64 is removed; value(): uint64 is removed"),
        "{detail}"
    );
    for (changed, change) in [
        (
            method("add", &[("by", U32)], Some(&U64)),
            "by: uint64 becomes uint32",
        ),
        (
            method("add", &[("n", U64)], Some(&U64)),
            "by is replaced by n",
        ),
        (method("add", &[], Some(&U64)), "by is removed"),
        (method("add", &[("by", U64)], None), "the result is removed"),
    ] {
        let detail = error(vec![changed, value()]).unwrap();
        assert!(detail.ends_with(&format!(": in add, {change}")), "{detail}");
    }
}

#[test]
fn each_change_of_a_method_needs_its_own_consent() {
    let before = class(vec![value()]);
    let mut deploy = deployment(vec![method("value", &[("at", U32)], None)]);
    deploy.settings.private_methods = vec!["value".into()];
    let all = [
        "C.value.at:required",
        "C.value.result:removed",
        "C.value:not-readonly",
        "C.value:private",
    ];
    assert_eq!(names(&before, &deploy), all);

    for left_out in all {
        let others = all.into_iter().filter(|name| *name != left_out);
        deploy.accepted = others.map(str::to_owned).collect();
        let hint = check(&before, &deploy).unwrap_err().hint;
        assert!(
            hint.contains(&format!("add --accept {left_out} (")),
            "{hint}"
        );
    }
    deploy.accepted = all.map(str::to_owned).into();
    deploy.accepted.push("C.other:removed".into());
    assert_eq!(check(&before, &deploy).unwrap(), all);
}

#[test]
fn two_changes_never_share_a_name() {
    let before = class(vec![method("m", &[("result", U32)], Some(&U32))]);
    let deploy = deployment(vec![method("m", &[], None)]);
    assert_eq!(
        names(&before, &deploy),
        ["C.m.result:removed", "C.m.result:removed-2"]
    );
}

#[test]
fn cluster_that_is_not_finalized_keeps_its_rules_and_names_force() {
    let (before, rules) = (class(vec![add()]), ClusterVersion(32));
    let problem = check_callers(&before, &deployment(vec![]), rules).unwrap_err();
    assert!(problem.hint.ends_with(FORCE_FLAG), "{}", problem.hint);

    let mut private = deployment(vec![add()]);
    private.settings.private_methods = vec!["add".into()];
    check_callers(&before, &private, rules).unwrap();
}

#[test]
fn removed_handlers_break_callers() {
    let before = Class {
        generic: true,
        serves_http: true,
        ..class(vec![])
    };
    assert_eq!(
        names(&before, &deployment(vec![add()])),
        ["C:removed-generic-handler", "C:removed-http-handler"]
    );
    let same = DeployRecord {
        generic: true,
        serves_http: true,
        ..deployment(vec![])
    };
    check(&before, &same).unwrap();
}

#[test]
fn long_lists_are_cut() {
    let methods = (0..=100).map(|n| method(&format!("m{n}"), &[], None));
    let problem = check(&class(methods.collect()), &deployment(vec![])).unwrap_err();
    assert!(
        problem.detail.ends_with("m99() is removed; and 1 more"),
        "{}",
        problem.detail
    );
    assert!(problem.hint.ends_with(FORCE_FLAG), "{}", problem.hint);
}
