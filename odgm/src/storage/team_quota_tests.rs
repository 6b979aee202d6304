//! What a host accepts from a team at its quota and past it.

#![allow(clippy::unwrap_used)]

use oprc_types::access::Scopes;
use oprc_types::catalog::Class;
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use oprc_types::limits::MIB_U64;
use oprc_types::wire::Tag;

use super::*;
use crate::commit::{Change, CommitOutcome, StoredResult};
use crate::state_machine::holds::{BeginHold, HoldChange, NewInputs};
use crate::state_machine::messaging::{OutgoingMessage, SettleMessage};
use crate::storage::sender_accounts::team_account;
use crate::testing::commit;

const QUOTA: u64 = 10 * MIB_U64;
const EXISTING: Tag = Tag {
    incarnation: 1,
    version: 1,
};

fn class(id: u64, name: &str, scope: &str) -> Class {
    let mut class = Class {
        id,
        name: name.to_owned(),
        ..Class::default()
    };
    let name = ClassName::parse(name).unwrap();
    let scopes = Scopes::from_words([scope]);
    class.settings.limit_to(&scopes, &name).unwrap();
    class
}

fn deployable(pattern: &str) -> ClassPatterns {
    ClassPatterns {
        patterns: vec![pattern.to_owned()],
    }
}

fn using(usage: &[(ClassPatterns, u64)]) -> TeamQuotas {
    let quotas = TeamQuotas::default();
    let usage = usage.iter().cloned();
    quotas.set_usage(
        QUOTA,
        usage.map(|(deployable, bytes)| TeamUsage { deployable, bytes }),
    );
    quotas
}

/// The team `Shop*` uses `bytes`.
fn quotas(bytes: u64) -> TeamQuotas {
    using(&[(deployable("Shop*"), bytes), (deployable("Pay*"), 0)])
}

/// Class 1 is of the team `Shop*`. Classes 2 and 5 are of another team, and class 3 of none. All others are purged.
fn check(quotas: &TeamQuotas, commit: &CommitRecord) -> Result<(), Problem> {
    check_all(quotas, std::slice::from_ref(commit))
}

fn check_all(quotas: &TeamQuotas, commits: &[CommitRecord]) -> Result<(), Problem> {
    let classes = [
        class(1, "ShopOrder", "deploy:Shop*"),
        class(2, "PayAccount", "deploy:Pay*"),
        class(3, "ShopAudit", "deploy"),
        class(5, "PayCard", "deploy:Pay*"),
    ];
    let checks = quotas.checks(|| Arc::new(ClassTeams::new(classes.iter())));
    checks.map_or(Ok(()), |checks| checks.check_commits(commits))
}

/// At the quota, one byte past it, at twice the quota, and one byte past that.
const USAGES: [u64; 4] = [QUOTA, QUOTA + 1, 2 * QUOTA, 2 * QUOTA + 1];

/// Whether the commit is accepted at each of the [`USAGES`] of `Shop*`.
fn accepted(commit: &CommitRecord) -> [bool; 4] {
    USAGES.map(|bytes| check(&quotas(bytes), commit).is_ok())
}

const DATA: [bool; 4] = [true, false, false, false];
const CLEANUP: [bool; 4] = [true, true, true, false];
const ALWAYS: [bool; 4] = [true; 4];

fn call(base: Tag, change: Change, writes: &[(&str, Option<&str>)]) -> CommitRecord {
    CommitRecord {
        outcome: Some(CommitOutcome::default()),
        ..commit("o", base, change, writes)
    }
}

fn write(class: u64) -> CommitRecord {
    CommitRecord {
        class,
        ..call(EXISTING, Change::Merge, &[("k", Some("v"))])
    }
}

fn sending(mut commit: CommitRecord, receiver: &str) -> CommitRecord {
    let mut outgoing = OutgoingMessage::default();
    outgoing.message.class = receiver.to_owned();
    commit.sends.push(outgoing);
    commit
}

#[test]
fn new_data_is_refused_past_the_quota() {
    assert_eq!(accepted(&write(1)), DATA);
    assert_eq!(accepted(&call(Tag::default(), Change::Merge, &[])), DATA);
    let problem = check(&quotas(QUOTA + 1), &write(1)).unwrap_err();
    assert_eq!(problem.kind(), Code::DiskFull);
    let expected = "team Shop* uses 11 MiB of its storage quota of 10 MiB";
    assert!(problem.detail.starts_with(expected), "{problem}");
    assert!(problem.hint.contains("--team-quota-mib"));
}

#[test]
fn deletions_that_store_something_are_refused_past_twice_the_quota() {
    let deletion = call(EXISTING, Change::Delete, &[]);
    assert_eq!(accepted(&deletion), ALWAYS);
    assert_eq!(accepted(&sending(deletion, "ShopOrder")), CLEANUP);
    let field = call(EXISTING, Change::Merge, &[("k", None)]);
    assert_eq!(accepted(&field), CLEANUP);
    let absent = call(Tag::default(), Change::Delete, &[]);
    assert_eq!(accepted(&absent), CLEANUP);
}

#[test]
fn messages_are_settled_and_held_turns_finished_past_the_quota() {
    let settlement = CommitRecord {
        settle: Some(SettleMessage::default()),
        ..call(Tag::default(), Change::Keep, &[])
    };
    assert_eq!(accepted(&settlement), ALWAYS);
    let end = CommitRecord {
        hold: Some(HoldChange::End(1)),
        ..write(1)
    };
    assert_eq!(accepted(&end), ALWAYS);
}

#[test]
fn inputs_of_a_held_turn_are_refused_past_twice_the_quota() {
    let inputs = CommitRecord {
        hold: Some(HoldChange::AddInputs(NewInputs::default())),
        ..commit("o", EXISTING, Change::Keep, &[])
    };
    assert_eq!(accepted(&inputs), CLEANUP);
}

#[test]
fn large_end_of_a_held_turn_is_refused_past_twice_the_quota() {
    let value = "v".repeat(8 * 1024);
    let end = |class| CommitRecord {
        class,
        hold: Some(HoldChange::End(1)),
        ..call(EXISTING, Change::Merge, &[("k", Some(&value))])
    };
    assert_eq!(accepted(&end(1)), CLEANUP);
    assert_eq!(accepted(&end(2)), ALWAYS);
}

fn begin(class: u64) -> CommitRecord {
    CommitRecord {
        hold: Some(HoldChange::Begin(BeginHold::default())),
        ..write(class)
    }
}

/// The end of a held turn with a large field and an empty message.
fn end_sending(class: u64, receiver: &str) -> CommitRecord {
    let value = "v".repeat(2 * HOLD_END_BYTES_MAX);
    let end = CommitRecord {
        class,
        hold: Some(HoldChange::End(1)),
        ..call(EXISTING, Change::Merge, &[("k", Some(&value))])
    };
    sending(end, receiver)
}

/// The same with a message of a tenth of the quota.
fn end_sending_much(class: u64, receiver: &str) -> CommitRecord {
    let mut end = end_sending(class, receiver);
    let sent = &mut end.sends[0];
    let bytes = usize::try_from(QUOTA / 10).unwrap();
    sent.message.payload = vec![0; bytes].into();
    let overhead_bytes = sent.encoded_len() - bytes;
    sent.message.payload.truncate(bytes - overhead_bytes);
    end
}

fn repeat(quotas: &TeamQuotas, commit: &CommitRecord, count: usize) {
    for _ in 0..count {
        check(quotas, commit).unwrap();
    }
}

/// Whether classes 2, 5 and 3 can begin a hold.
fn can_hold(quotas: &TeamQuotas) -> [bool; 3] {
    [2, 5, 3].map(|class| check(quotas, &begin(class)).is_ok())
}

fn measure_shop(quotas: &TeamQuotas, bytes: u64) {
    let deployable = deployable("Shop*");
    quotas.set_usage(QUOTA, [TeamUsage { deployable, bytes }]);
}

#[test]
fn quota_of_another_team_does_not_refuse_the_end_of_a_held_turn() {
    for class in [2, 3] {
        for name in ["ShopOrder", "ShopAbsent"] {
            assert_eq!(accepted(&end_sending(class, name)), ALWAYS);
            assert_eq!(accepted(&end_sending_much(class, name)), ALWAYS);
        }
    }
    let purged = 4;
    assert_eq!(accepted(&end_sending(purged, "ShopOrder")), CLEANUP);
}

#[test]
fn own_quota_on_another_host_refuses_the_large_end_of_a_held_turn() {
    let own = quotas(0);
    own.record_report(NodeId(7), quotas(2 * QUOTA + 1).report(), Instant::now());
    assert!(check(&own, &end_sending(1, "ShopOrder")).is_err());
    assert!(check(&own, &end_sending(2, "ShopOrder")).is_ok());
}

#[test]
fn twice_the_quota_on_another_host_stops_writes_calls_and_uploads() {
    let shop = Team::of(&deployable("Shop*"));
    for (bytes, is_accepted) in USAGES.into_iter().zip(CLEANUP) {
        let own = quotas(0);
        own.record_report(NodeId(7), quotas(bytes).report(), Instant::now());
        assert_eq!(check(&own, &write(1)).is_ok(), is_accepted);
        assert_eq!(own.check_team(shop, Growth::Cleanup).is_ok(), is_accepted);
        let checks = own.checks(|| Arc::new(ClassTeams::new(std::iter::empty::<&Class>())));
        let enqueued = checks.map_or(Ok(()), |checks| {
            checks.check_receiver("ShopAbsent", Some(unowned_names()), Growth::Data)
        });
        assert_eq!(enqueued.is_ok(), is_accepted);
        assert_eq!(check(&own, &write(2)), Ok(()));
        assert_eq!(check(&own, &call(EXISTING, Change::Delete, &[])), Ok(()));
    }
}

#[test]
fn no_usage_of_a_receiver_refuses_the_end_of_a_held_turn() {
    let full_receivers = [
        (deployable("Shop*"), "ShopOrder"),
        (deployable("Shop*"), "ShopAbsent"),
        (team_account(&deployable("Pay*")), "Audit"),
    ];
    for (receiver, name) in full_receivers {
        let full = using(&[(receiver, 100 * QUOTA)]);
        let other = using(&[]);
        other.record_report(NodeId(7), full.report(), Instant::now());
        for host in [full, other] {
            // Another sender has used up its overdraft.
            repeat(&host, &end_sending_much(3, name), 11);
            assert_eq!(check(&host, &end_sending(2, name)), Ok(()));
            assert_eq!(check(&host, &end_sending_much(2, name)), Ok(()));
        }
    }
}

#[test]
fn hosts_divide_the_limits_of_an_overdraft() {
    let quotas = quotas(4 * QUOTA);
    quotas.set_host_count(5);
    let large = end_sending_much(2, "ShopOrder");
    repeat(&quotas, &large, 1);
    assert_eq!(can_hold(&quotas), [true; 3]);
    repeat(&quotas, &large, 1);
    assert_eq!(can_hold(&quotas), [false, true, true]);
    repeat(&quotas, &end_sending(2, "ShopOrder"), 1);
    assert_eq!(can_hold(&quotas), [false, false, true]);
    assert!(check(&quotas, &large).is_err());
}

#[test]
fn messages_within_twice_the_quota_are_no_overdraft() {
    let quotas = quotas(2 * QUOTA);
    repeat(&quotas, &end_sending_much(2, "ShopOrder"), 30);
    measure_shop(&quotas, 4 * QUOTA);
    assert_eq!(can_hold(&quotas), [true; 3]);
}

#[test]
fn overdraft_stops_first_the_sending_classes_and_then_their_team() {
    let full_receivers = [
        (deployable("Shop*"), "ShopOrder"),
        (deployable("Shop*"), "ShopAbsent"),
        (team_account(&deployable("Pay*")), "Audit"),
    ];
    for (receiver, name) in full_receivers {
        let quotas = using(&[(receiver, 2 * QUOTA + 1)]);
        let large = end_sending_much(2, name);
        let small = end_sending(2, name);
        repeat(&quotas, &large, 5);
        assert_eq!(can_hold(&quotas), [true; 3]);
        repeat(&quotas, &large, 5);
        assert_eq!(can_hold(&quotas), [false, true, true]);
        repeat(&quotas, &small, 1);
        assert_eq!(can_hold(&quotas), [false, false, true]);

        for refused in [begin(2), large] {
            let problem = check(&quotas, &refused).unwrap_err();
            assert_eq!(problem.kind(), Code::DiskFull);
            assert!(problem.detail.contains("too many messages"), "{problem}");
        }
        for commit in [small, write(2), end_sending_much(2, "PayAccount")] {
            assert_eq!(check(&quotas, &commit), Ok(()));
        }
    }
}

#[test]
fn classes_of_a_team_have_one_overdraft() {
    let quotas = quotas(4 * QUOTA);
    repeat(&quotas, &end_sending_much(2, "ShopOrder"), 5);
    repeat(&quotas, &end_sending(5, "ShopOrder"), 1);
    assert_eq!(can_hold(&quotas), [false, false, true]);
}

#[test]
fn class_without_a_team_has_its_own_overdraft() {
    let quotas = quotas(4 * QUOTA);
    repeat(&quotas, &end_sending_much(3, "ShopAbsent"), 20);
    assert_eq!(can_hold(&quotas), [true; 3]);
    repeat(&quotas, &end_sending_much(3, "ShopOrder"), 6);
    assert_eq!(can_hold(&quotas), [true, true, false]);
}

#[test]
fn overdraft_falls_with_the_usage_of_its_receiver() {
    let quotas = quotas(4 * QUOTA);
    repeat(&quotas, &end_sending_much(2, "ShopOrder"), 6);
    measure_shop(&quotas, 2 * QUOTA + QUOTA / 2 + 1);
    assert_eq!(can_hold(&quotas), [false, true, true]);
    measure_shop(&quotas, 2 * QUOTA + QUOTA / 2);
    measure_shop(&quotas, 4 * QUOTA);
    assert_eq!(can_hold(&quotas), [true; 3]);
}

#[test]
fn overdraft_stays_while_another_host_reports_its_messages() {
    let own = quotas(0);
    own.record_report(NodeId(7), quotas(4 * QUOTA).report(), Instant::now());
    repeat(&own, &end_sending_much(2, "ShopOrder"), 6);
    measure_shop(&own, 0);
    assert_eq!(can_hold(&own), [false, true, true]);
}

#[test]
fn calls_are_cancelled_but_not_withdrawn_past_twice_the_quota() {
    let failed = |code| CommitRecord {
        ignores_version: true,
        outcome: Some(CommitOutcome {
            result: Some(StoredResult::Failed(Problem::new(code, "failed"))),
            ..CommitOutcome::default()
        }),
        ..commit("o", Tag::default(), Change::Keep, &[])
    };
    assert_eq!(accepted(&failed(Code::CallTimeout)), CLEANUP);
    assert_eq!(accepted(&failed(Code::Conflict)), ALWAYS);
    assert_eq!(accepted(&failed(Code::FunctionError)), CLEANUP);
}

#[test]
fn only_deletions_of_a_team_past_its_quota_are_counted() {
    let quotas = quotas(QUOTA + 1);
    let deletion = call(EXISTING, Change::Delete, &[]);
    let commits = [
        write(1),
        write(2),
        call(Tag::default(), Change::Delete, &[]),
        deletion,
        call(EXISTING, Change::Merge, &[("k", None)]),
    ];
    let counted = commits.map(|commit| {
        let _ = check(&quotas, &commit);
        quotas.deletions()
    });
    assert_eq!(counted, [0, 0, 0, 1, 2]);
}

#[test]
fn other_classes_are_refused_only_if_they_add_to_the_team() {
    for class in [2, 3] {
        assert_eq!(accepted(&sending(write(class), "PayAccount")), ALWAYS);
        assert_eq!(accepted(&sending(write(class), "ShopOrder")), DATA);
        let atomic = [write(class), write(1)];
        assert_eq!(
            USAGES.map(|bytes| check_all(&quotas(bytes), &atomic).is_ok()),
            DATA
        );
    }
}

#[test]
fn team_cannot_send_to_other_names_of_a_full_team() {
    for name in ["ShopAbsent", "ShopAudit"] {
        assert_eq!(accepted(&sending(write(2), name)), DATA);
        assert_eq!(accepted(&sending(write(3), name)), ALWAYS);
    }
}

/// A host on which the messages of `Shop*` for unowned names use `bytes`, and a host with its report.
fn hosts_with_account(bytes: u64) -> [TeamQuotas; 2] {
    let shop = deployable("Shop*");
    let total = (ClassPatterns::default(), bytes);
    let full = using(&[total, (team_account(&shop), bytes), (shop, 0)]);
    let other = quotas(0);
    other.record_report(NodeId(7), full.report(), Instant::now());
    [full, other]
}

#[test]
fn full_account_of_another_team_causes_no_overdraft() {
    for host in hosts_with_account(100 * QUOTA) {
        repeat(&host, &end_sending_much(2, "Audit"), 30);
        assert_eq!(can_hold(&host), [true; 3]);
    }
}

#[test]
fn messages_for_unowned_names_stop_only_their_sender() {
    let accepted = |commit: CommitRecord| {
        USAGES.map(|bytes| {
            let is_accepted = hosts_with_account(bytes).map(|host| check(&host, &commit).is_ok());
            assert_eq!(is_accepted[0], is_accepted[1]);
            is_accepted[0]
        })
    };
    let purged = 4;
    for class in [1, purged] {
        assert_eq!(accepted(sending(write(class), "Audit")), DATA);
    }
    for class in [2, 3] {
        assert_eq!(accepted(sending(write(class), "Audit")), ALWAYS);
    }
    for name in ["ShopOrder", "ShopAbsent", "PayAccount"] {
        assert_eq!(accepted(sending(write(1), name)), ALWAYS);
    }
}

#[test]
fn report_of_another_host_stops_messages_until_it_is_replaced_or_expires() {
    let own = quotas(0);
    let now = Instant::now();
    let record = |bytes| own.record_report(NodeId(7), quotas(bytes).report(), now);
    let send = |name| check(&own, &sending(write(2), name));
    record(QUOTA + 1);
    own.set_usage(QUOTA, []);
    for name in ["ShopOrder", "ShopAbsent"] {
        let detail = send(name).unwrap_err().detail;
        assert!(detail.contains(&format!("on host {}", NodeId(7))));
    }
    assert!(send("PayAccount").is_ok());
    assert!(check(&own, &write(1)).is_ok());
    assert!(own.report().teams.is_empty(), "reports are not passed on");
    record(QUOTA);
    assert!(send("ShopOrder").is_ok());

    record(QUOTA + 1);
    own.expire_reports(now + REPORT_LIFETIME / 2);
    assert!(send("ShopOrder").is_err());
    own.expire_reports(now + REPORT_LIFETIME);
    assert!(send("ShopOrder").is_ok());
}

#[test]
fn upload_counts_at_once_and_until_it_is_deleted() {
    let quotas = quotas(0);
    let shop = deployable("Shop*");
    let check = || quotas.check_team(Team::of(&shop), Growth::Cleanup);
    let first = Digest::of(b"first");
    let second = Digest::of(b"second");
    quotas.add_upload(&shop, first, 2 * QUOTA);
    quotas.add_upload(&shop, first, 2 * QUOTA);
    assert!(check().is_ok());
    quotas.add_upload(&shop, second, 1);
    assert!(check().is_err());
    let stored = quotas.stored_uploads(|digest| *digest == second);
    assert_eq!(stored[&Team::of(&shop)].components, [second].into());
    assert!(quotas.stored_uploads(|_| false).is_empty());
}
