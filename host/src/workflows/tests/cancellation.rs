//! Cancellations, and the steps that may undo something.

use super::*;

#[test]
fn cancellation_lets_work_go_on_and_fails_the_next_wait() {
    let guest = |flow: &mut Replay| {
        let charge = wait(flow, "charge", task(""))?;
        let ship = wait(flow, "ship", task(""))?;
        Some([charge, ship, wait(flow, "go", signal(None))?])
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.cancel();
    workflow.reply(1, accident());
    workflow.now_ms = 50;
    for step in [1, 2] {
        assert_eq!(workflow.turn(guest), None);
        workflow.reply(step, success());
    }
    let ends = workflow.turn(guest).unwrap();
    assert_eq!(ends, ["charge=ok", "ship=ok", "go=cancelled"]);
    assert_eq!((workflow.sent_attempts(), workflow.sent.len()), (3, 3));
    assert!(workflow.progress.end.unwrap().has_got_cancellation);
}

#[test]
fn cancellation_is_too_late_without_a_wait() {
    let guest = |flow: &mut Replay| wait(flow, "ship", task(""));
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.cancel();
    workflow.reply(1, success());
    assert_eq!(workflow.turn(guest).unwrap(), "ship=ok");
    assert!(!workflow.progress.end.unwrap().has_got_cancellation);
}

#[test]
fn cancellation_stops_an_interruptible_task_and_yields_to_its_result() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("a"), task("")).unwrap();
        flow.allow_interruption(&key("a")).unwrap();
        next(flow)
    };
    for (reply, expected) in [(stopped(), "a=cancelled"), (success(), "a=ok")] {
        let mut workflow = Workflow::default();
        workflow.turn(guest);
        workflow.cancel();
        assert_eq!(workflow.turn(guest), None);
        assert_eq!(workflow.sent[1..], [Purpose::CancelTask("w/a".into())]);
        workflow.reply(1, reply);
        assert_eq!(workflow.turn(guest).unwrap(), expected);
    }
}

#[test]
fn cancellation_that_has_ended_a_child_fails_no_further_step() {
    let guest = |flow: &mut Replay| {
        let child = wait(flow, "child", Wait::Call(callee()))?;
        Some([child, wait(flow, "rest", Wait::Sleep(0))?])
    };
    for (reply, expected) in [
        (stopped(), ["child=cancelled", "rest="]),
        (success(), ["child=ok", "rest="]),
    ] {
        let mut workflow = Workflow::default();
        workflow.turn(guest);
        workflow.cancel();
        assert_eq!(workflow.turn(guest), None);
        assert_eq!(workflow.sent[1..], [Purpose::CancelChild("w".into(), 1)]);
        let is_stopped = reply == stopped();
        workflow.reply(1, reply);
        assert_eq!(workflow.turn(guest).unwrap(), expected);
        assert_eq!(
            workflow.progress.end.unwrap().has_got_cancellation,
            is_stopped
        );
    }
}

#[test]
fn only_a_child_runs_after_a_cancellation_before_its_first_turn() {
    for is_child in [false, true] {
        let mut workflow = Workflow {
            is_child,
            ..Workflow::default()
        };
        workflow.cancel();
        assert_eq!(workflow.replay().is_over(), !is_child);
    }
}

#[test]
fn cancellation_ends_a_pause_that_it_has_seen_unless_the_step_may_undo() {
    let refused = Outcome::failed(Problem::new(Code::FunctionError, "no"));
    for (first, is_early, expected) in [
        (None, false, Some("b=cancelled")),
        (None, true, None),
        (Some(Outcome::returned("false".into())), false, None),
        (Some(refused), false, None),
    ] {
        let has_work = first.is_some();
        let guest = |flow: &mut Replay| {
            wait(flow, "a", if has_work { task("") } else { Wait::Sleep(0) })?;
            flow.begin_wait(&key("b"), task("")).unwrap();
            flow.limit(&key("b"), Some(1), None).unwrap();
            next(flow)
        };
        let mut workflow = Workflow::default();
        workflow.turn(guest);
        if let Some(first) = first {
            workflow.reply(1, first);
            workflow.turn(guest);
        }
        if is_early {
            workflow.cancel();
        }
        workflow.reply(2, accident());
        if !is_early {
            workflow.cancel();
        }
        assert_eq!(workflow.turn(guest).as_deref(), expected);
        let is_paused = workflow.progress.failure.is_some();
        assert_eq!(is_paused, expected.is_none());
    }
}

#[test]
fn cancellation_that_ends_a_pause_also_fails_the_wait_after_a_fallback() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("card"), task("")).unwrap();
        flow.limit(&key("card"), Some(1), None).unwrap();
        let card = next(flow)?;
        let fallback = wait(flow, "fallback", task(""))?;
        Some([card, fallback, wait(flow, "go", signal(None))?])
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.reply(1, accident());
    workflow.turn(guest);
    workflow.cancel();
    workflow.turn(guest);
    workflow.reply(2, success());
    let ends = workflow.turn(guest).unwrap();
    assert_eq!(ends, ["card=cancelled", "fallback=ok", "go=cancelled"]);
}

#[test]
fn deadline_fires_while_a_cancellation_waits_for_a_child() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("limit"), Wait::Sleep(99)).unwrap();
        let first = wait(flow, "child", Wait::Call(callee()))?;
        flow.set_awaited(&key("child"), false).unwrap();
        Some(first)
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.cancel();
    workflow.turn(guest);
    assert_eq!(workflow.progress.due_ms, Some(99));
    workflow.now_ms = 99;
    assert_eq!(workflow.turn(guest).unwrap(), "limit=");
}

#[test]
fn sleep_beside_work_is_cancelled_only_after_that_work() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("limit"), Wait::Sleep(99)).unwrap();
        Some([wait(flow, "refund", task(""))?, next(flow)?])
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.cancel();
    assert_eq!(workflow.turn(guest), None);
    workflow.reply(2, success());
    let ends = workflow.turn(guest).unwrap();
    assert_eq!(ends, ["refund=ok", "limit=cancelled"]);
}

#[test]
fn compensation_holds_a_cancellation_back_from_waits_and_children() {
    let guest = |flow: &mut Replay| {
        flow.begin_compensation();
        let child = wait(flow, "child", Wait::Call(callee()))?;
        let confirmed = wait(flow, "a", signal(None))?;
        flow.end_compensation().unwrap();
        Some([child, confirmed, wait(flow, "b", signal(None))?])
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.cancel();
    workflow.turn(guest);
    workflow.reply(1, success());
    assert_eq!(workflow.turn(guest), None);
    workflow.input(9, "go", JournalEvent::Signal("x".into()));
    let ends = workflow.turn(guest).unwrap();
    assert_eq!(ends, ["child=ok", "a=x", "b=cancelled"]);
    assert_eq!(workflow.sent.len(), 1);
}

#[test]
fn compensation_does_not_overtake_a_task_of_another_branch() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("book"), task("")).unwrap();
        flow.leave(&key("book")).unwrap();
        flow.begin_compensation();
        wait(flow, "unbook", task(""))
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    assert_eq!(workflow.sent_attempts(), 1);
    assert_eq!(workflow.progress.due_ms, None);

    workflow.reply(1, success());
    let entries: Vec<_> = workflow.entries.clone().into_iter().collect();
    assert!(timeline::history(entries).steps[0].ended.is_some());
    workflow.turn(guest);
    assert_eq!(workflow.sent_attempts(), 2);
}

#[test]
fn end_finishes_work_that_is_left_after_a_failure_and_abandons_a_loser() {
    for is_left in [true, false] {
        let guest = |flow: &mut Replay| {
            wait(flow, "late", signal(Some(0)))?;
            flow.begin_wait(&key("refund"), task("")).unwrap();
            if is_left {
                flow.leave(&key("refund")).ok()
            } else {
                flow.set_awaited(&key("refund"), false).ok()
            }
        };
        let mut workflow = Workflow::default();
        workflow.turn(guest);
        assert_eq!(workflow.progress.end.is_none(), is_left);
        if is_left {
            workflow.reply(2, success());
            workflow.turn(guest);
            assert!(workflow.progress.end.is_some());
        }
    }
}

/// A first card is declined. Then a charge is left, because the reservation beside it fails.
fn refund_after_a_fallback(flow: &mut Replay) -> Option<String> {
    flow.note_failure();
    flow.begin_wait(&key("charge"), task("")).unwrap();
    wait(flow, "reserve", task(""))?;
    flow.leave(&key("charge")).unwrap();
    wait(flow, "refund", task(""))
}

#[test]
fn refund_waits_for_all_attempts_of_a_charge_that_follows_a_failure() {
    let mut workflow = Workflow::default();
    workflow.turn(refund_after_a_fallback);
    workflow.reply(2, Outcome::of(OutcomeKind::TimedOut));
    workflow.turn(refund_after_a_fallback);
    assert_eq!(workflow.sent_attempts(), 2, "the charge runs");

    workflow.reply(1, accident());
    workflow.turn(refund_after_a_fallback);
    assert_eq!(workflow.sent_attempts(), 2, "the charge will be repeated");
    assert_eq!(workflow.progress.step, "charge");
    workflow.now_ms = workflow.progress.due_ms.unwrap();
    workflow.turn(refund_after_a_fallback);
    assert_eq!(workflow.sent_attempts(), 3);

    workflow.reply(1, success());
    workflow.turn(refund_after_a_fallback);
    assert_eq!(workflow.sent_attempts(), 4);
}

#[test]
fn child_gets_no_cancellation_between_a_failure_and_the_next_wait() {
    for (has_failed, has_waited) in [(false, false), (true, false), (true, true)] {
        let guest = |flow: &mut Replay| {
            if has_failed {
                flow.note_failure();
            }
            if has_waited {
                wait(flow, "nap", Wait::Sleep(0))?;
            }
            wait(flow, "child", Wait::Call(callee()))
        };
        let mut workflow = Workflow::default();
        workflow.turn(guest);
        workflow.cancel();
        workflow.turn(guest);
        let is_cancelled = matches!(workflow.sent.last(), Some(Purpose::CancelChild(..)));
        assert_eq!(is_cancelled, !has_failed || has_waited);
    }
}

#[test]
fn cancellation_waits_for_a_running_task_that_has_lost_a_race() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("charge"), task("")).unwrap();
        flow.set_awaited(&key("charge"), false).unwrap();
        wait(flow, "go", signal(None))
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.cancel();
    assert_eq!(workflow.turn(guest), None);
    workflow.reply(1, success());
    assert_eq!(workflow.turn(guest).unwrap(), "go=cancelled");
}

#[test]
fn cancellation_ends_a_loop_of_tasks_where_it_continues_as_new() {
    let guest = |flow: &mut Replay| {
        wait(flow, "poll", task(""))?;
        flow.continue_as_new("".into()).ok()
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.cancel();
    workflow.reply(1, success());
    workflow.turn(guest);
    let end = workflow.progress.end.unwrap();
    assert_eq!(end.outcome.kind(), OutcomeKind::Cancelled);
}
