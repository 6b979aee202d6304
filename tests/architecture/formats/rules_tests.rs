//! The rules, on a small release of their own.

use super::*;
use crate::formats::line::{parse_all, renamed};

const RELEASE: &str = "
    8 feature Old = 8
    7 constant state-key::LOCK = 0x11
    7 proto odgm::Commit.changes = 1 repeated message odgm::Change
    8 proto odgm::Commit.erasure = 2 bool
    7 proto odgm::Change.key = 1 string
    7 wit oprc:odgm@0.1/objects.operator = enum { equal, less }
    7 manifest class.index.name = required String
    7 setting oprc up --listen = value
";

fn release(renames: &str) -> Released {
    Released {
        oldest: 7,
        newest: 8,
        lines: renamed(parse_all(RELEASE), renames),
    }
}

/// A program with these lines. Each can end with ` if GATE`, and a feature is its own gate.
fn program(newest: u32, list: &str) -> Program {
    let mut lines = parse_all(list);
    for line in &mut lines {
        if let Some((shape, gate)) = line.shape.clone().split_once(" if ") {
            line.shape = shape.into();
            line.gates.push(gate.into());
        } else if line.kind == Kind::Feature {
            line.gates.push(line.name.clone());
        }
    }
    Program {
        oldest: 7,
        newest,
        lines,
    }
}

fn after_replacing(old: &str, new: &str) -> Vec<String> {
    assert!(RELEASE.contains(old), "{old}");
    program(8, &RELEASE.replace(old, new)).violations(Some(&release("")))
}

fn after_adding(line: &str) -> Vec<String> {
    program(8, &format!("{RELEASE}0 {line}")).violations(Some(&release("")))
}

fn with_new_feature(line: &str) -> Program {
    program(9, &format!("{RELEASE}0 feature New = 9\n0 {line}"))
}

#[track_caller]
fn assert_one(violations: &[String], part: &str) {
    assert!(
        matches!(violations, [only] if only.contains(part)),
        "{violations:#?}"
    );
}

#[track_caller]
fn assert_allowed(violations: &[String]) {
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn released_line_cannot_change() {
    for (old, new) in [
        ("equal, less", "equal, less, like"),
        ("2 bool", "3 bool"),
        ("1 string", "1 bytes"),
        ("0x11", "0x12"),
        ("= value", "= required value"),
    ] {
        assert_one(&after_replacing(old, new), "is released and is now");
    }
    assert_allowed(&after_replacing("required String", "String"));
}

#[test]
fn released_line_cannot_vanish() {
    for (line, remedy) in [
        ("8 proto odgm::Commit.erasure = 2 bool", "renames.txt"),
        ("7 setting oprc up --listen = value", "the changelog"),
        (
            "7 manifest class.index.name = required String",
            "the changelog",
        ),
    ] {
        assert_one(&after_replacing(line, ""), remedy);
    }
}

#[test]
fn new_stored_line_needs_a_feature_after_the_release() {
    for line in [
        "proto odgm::Commit.words = 3 string",
        "constant state-key::WORD = 0x30",
        "declaration classes.*.words = bool",
        "backup manifest.words = u64",
    ] {
        let violations =
            |gate| with_new_feature(&format!("{line}{gate}")).violations(Some(&release("")));
        assert_one(&after_adding(line), "above 8");
        for gate in ["", " if Old", " if Unknown"] {
            assert_one(&violations(gate), "above 8");
        }
        assert_allowed(&violations(" if New"));
    }
}

#[test]
fn new_feature_cannot_have_a_released_version() {
    assert_one(&after_adding("feature New = 8"), "must be above 8");
}

#[test]
fn new_wit_function_needs_a_version_and_since() {
    let line = "wit oprc:odgm@0.1/objects.search = func()";
    let violations = |line: &str| with_new_feature(line).violations(Some(&release("")));
    let gated = format!("{line} if 0.1.1");
    assert_one(&after_adding(&gated), "needs a Feature");
    assert_one(&violations(line), "@since");
    assert_allowed(&violations(&gated));
}

#[test]
fn new_setting_or_manifest_key_only_needs_a_default() {
    assert_allowed(&after_adding("setting oprc up --quiet = switch"));
    assert_allowed(&after_adding("manifest class.index.words = Vec<String>"));
    assert_allowed(&after_adding("manifest class.queue.name = required String"));

    for line in ["manifest class.index.kind", "setting oprc up --zone"] {
        let violations = after_adding(&format!("{line} = required value"));
        assert_one(&violations, "needs a default");
    }
}

#[test]
fn declared_rename_is_no_change() {
    let source = RELEASE.replace("odgm::Change", "odgm::Write");
    let source = source.replace("erasure", "erases");
    let violations = |renames| program(8, &source).violations(Some(&release(renames)));
    assert_eq!(violations("").len(), 5);
    assert_allowed(&violations(
        "odgm::Change odgm::Write\nodgm::Commit.erasure odgm::Commit.erases",
    ));
}

#[test]
fn rename_does_not_apply_to_names_that_users_write() {
    let source = RELEASE.replace("class.index", "class.lookup");
    let violations = program(8, &source).violations(Some(&release("class.index class.lookup")));
    assert_one(&violations, "is gone");
}

#[test]
fn range_of_versions_follows_the_releases_and_features() {
    let released = release("");
    assert_one(
        &program(9, RELEASE).violations(Some(&released)),
        "NEWEST must be 8",
    );

    let raised = Program {
        oldest: 8,
        ..program(8, RELEASE)
    };
    assert_one(&raised.violations(Some(&released)), "OLDEST must be 7");
    assert_one(&program(8, RELEASE).violations(None), "OLDEST must be 8");
}

#[test]
fn line_keeps_the_version_in_which_it_came() {
    let added = "
        0 feature A = 9
        0 feature B = 10
        0 proto a::M.x = 1 bool if A
        0 setting oprc a = command
    ";
    let list = program(10, &format!("{RELEASE}{added}")).list(Some(&release("")));
    let versions = parse_all(&list).into_iter().filter_map(|line| line.version);
    assert_eq!(
        versions.collect::<Vec<_>>(),
        [8, 7, 7, 8, 7, 7, 7, 7, 9, 10, 9, 10]
    );
}
