//! Which nested calls are allowed, their ids, and the outcomes that a guest gets.

#![allow(clippy::unwrap_used)]

use crate::tests::support::call as sample;
use bytes::Bytes;
use oprc_types::access::{ClassPattern, ClassPatterns, ClassReach};
use oprc_types::catalog::{Canary, ClassAccess, ClassSettings};
use oprc_types::id::{ClassName, MethodName};
use oprc_types::wire::Header;

use super::*;
use crate::guest::function_calls::FunctionCalls;
use crate::problems::is_undecided;

fn object(id: &str) -> ObjectId {
    ObjectId::parse(id).unwrap()
}

fn callee(id: Option<&str>, method: &str) -> Callee {
    Callee {
        class: ClassName::parse("C").unwrap(),
        object: id.map(object),
        method: MethodName::parse(method).unwrap(),
        payload: Bytes::new(),
        is_as_caller: false,
    }
}

fn catalog() -> CatalogView {
    let mut class = Class {
        name: "C".into(),
        revision: 7,
        ..Class::default()
    };
    class.settings.readonly = vec!["value".into()];
    class.settings.public_methods = vec!["value".into(), "m".into()];
    class.settings.limits.payload_kib = 1;
    CatalogView {
        classes: [class].into(),
        ..CatalogView::default()
    }
}

/// A call of `C/a.m` with this many callers in its chain: `C/w0` and so on.
fn call_with_callers(callers: usize) -> CallContext {
    let caller = |n| WaitingCaller {
        class: "C".into(),
        object: Some(format!("w{n}")),
        ..WaitingCaller::default()
    };
    CallContext {
        chain: (0..callers).map(caller).collect(),
        ..sample("C", "m").unwrap()
    }
}

#[derive(Debug, PartialEq)]
enum Planned {
    Sent(Box<Invoke>),
    Rejected(Code),
    Misuse(Code),
}

impl Planned {
    fn sent(self) -> Invoke {
        match self {
            Self::Sent(invoke) => *invoke,
            other => panic!("{other:?}"),
        }
    }
}

/// What becomes of a call that a method of `C/a` makes.
fn planned(call: &CallContext, reads_only: bool, callee: Callee) -> Planned {
    let from = CallingRun {
        call,
        object: Some(&object("a")),
        reads_only,
        is_atomic: false,
        is_for_client: false,
        number: 0,
    };
    match from.plan(callee, &catalog()) {
        Ok(CallPlan::Send(outgoing)) => Planned::Sent(Box::new(outgoing.invoke)),
        Ok(CallPlan::Reject(problem)) => Planned::Rejected(problem.kind()),
        Err(problem) => Planned::Misuse(problem.kind()),
    }
}

#[test]
fn callee_knows_whether_its_caller_is_a_replay() {
    for is_replay in [false, true] {
        let call = call_with_callers(1).replay_if(is_replay);
        let invoke = planned(&call, false, callee(None, "f")).sent();
        assert_eq!(invoke.chain.last().unwrap().is_replay, is_replay);
    }
}

#[test]
fn reentrant_and_too_deep_calls_are_rejected() {
    let call = call_with_callers(2);
    for waiting in ["a", "w0", "w1"] {
        let planned = planned(&call, false, callee(Some(waiting), "m"));
        assert_eq!(planned, Planned::Rejected(Code::ReentrantCall));
    }
    let invoke = planned(&call, false, callee(Some("w2"), "m")).sent();
    let chain: Vec<_> = invoke
        .chain
        .iter()
        .map(|waiting| waiting.object.as_deref().unwrap())
        .collect();
    assert_eq!(
        (chain, invoke.revision, invoke.readonly),
        (vec!["w0", "w1", "a"], 7, Some(false))
    );
    let depth_max = call.limits.call_depth as usize;
    planned(&call_with_callers(depth_max - 1), false, callee(None, "f")).sent();
    let too_deep = planned(&call_with_callers(depth_max), false, callee(None, "f"));
    assert_eq!(too_deep, Planned::Rejected(Code::CallDepth));
}

#[test]
fn arguments_beyond_the_limit_of_the_callee_are_not_sent() {
    let plan = |bytes| {
        let callee = Callee {
            payload: vec![0; bytes].into(),
            ..callee(Some("b"), "m")
        };
        planned(&call_with_callers(0), false, callee)
    };
    plan(KIB).sent();
    assert_eq!(plan(KIB + 1), Planned::Rejected(Code::PayloadTooLarge));
}

#[test]
fn read_only_method_calls_only_read_only_methods() {
    let call = call_with_callers(0);
    planned(&call, true, callee(Some("b"), "value")).sent();
    planned(&call, true, callee(None, "value")).sent();
    for writes in [callee(Some("b"), "m"), callee(None, "f")] {
        assert_eq!(planned(&call, true, writes), Planned::Misuse(Code::Invalid));
    }
    let unknown = Callee {
        class: ClassName::parse("D").unwrap(),
        ..callee(Some("b"), "value")
    };
    assert_eq!(
        planned(&call, true, unknown),
        Planned::Rejected(Code::NotFound)
    );
}

#[test]
fn atomic_method_calls_another_owner_only_with_consent() {
    let callable = ClassPatterns::new([ClassPattern::all()]);
    let reach = Some(ClassReach {
        callable,
        ..ClassReach::default()
    });
    let access = Arc::new(ClassAccess {
        reach,
        ..ClassAccess::default()
    });
    let call = CallContext {
        access,
        ..sample("D", "m").unwrap()
    };
    let plan = |is_atomic| {
        let from = CallingRun {
            call: &call,
            object: None,
            reads_only: false,
            is_atomic,
            is_for_client: false,
            number: 0,
        };
        from.plan(callee(Some("b"), "value"), &catalog()).unwrap()
    };
    let CallPlan::Reject(denied) = plan(true) else {
        panic!("the call was sent")
    };
    assert_eq!(
        (denied.kind(), denied.execution()),
        (Code::Denied, Execution::NotRun)
    );
    assert!(matches!(plan(false), CallPlan::Send(outgoing) if outgoing.invoke.is_from_outside));
}

#[test]
fn headers_of_the_client_reach_no_class_of_another_team() {
    let of = |team: Option<&str>| Class {
        name: "C".into(),
        settings: team.map(ClassSettings::of_team).unwrap_or_default(),
        ..Class::default()
    };
    let forwarded = |team, class: &Class| {
        let header = |name: &str| Header {
            name: name.into(),
            value: "v".into(),
        };
        let call = CallContext {
            access: Arc::new(of(team).settings.access.unwrap_or_default()),
            headers: vec![header(TRACEPARENT), header("x-session")],
            ..sample("Caller", "m").unwrap()
        };
        let from = CallingRun {
            call: &call,
            object: None,
            reads_only: false,
            is_atomic: false,
            is_for_client: false,
            number: 0,
        };
        let outgoing = from.outgoing(callee(None, "f"), class, false);
        outgoing.invoke.headers.len()
    };
    for (from, to, expected) in [
        (None, None, 2),
        (None, Some("C*"), 1),
        (Some("C*"), None, 2),
        (Some("C*"), Some("C*"), 2),
        (Some("C*"), Some("C"), 1),
        (Some("Caller"), None, 1),
    ] {
        assert_eq!(forwarded(from, &of(to)), expected, "{from:?} to {to:?}");
    }
    let mut with_canary = of(None);
    with_canary.canary = Some(Box::new(Canary {
        percent: 1,
        class: of(Some("C*")),
    }));
    assert_eq!(forwarded(None, &with_canary), 1);
}

#[test]
fn class_out_of_reach_looks_the_same_whether_its_object_waits_or_not() {
    let access = Arc::new(ClassAccess {
        reach: Some(ClassReach::default()),
        ..ClassAccess::default()
    });
    let call = CallContext {
        access,
        class: ClassName::parse("D").unwrap(),
        ..call_with_callers(1)
    };
    for id in ["w0", "w1"] {
        assert_eq!(
            planned(&call, false, callee(Some(id), "m")),
            Planned::Rejected(Code::Denied)
        );
    }
}

#[test]
fn call_has_the_same_id_in_each_run_and_no_other_call_has_it() {
    let id = |call: &CallContext, of: Option<&str>, number| {
        let of = of.map(object);
        CallingRun {
            call,
            object: of.as_ref(),
            reads_only: false,
            is_atomic: false,
            is_for_client: false,
            number,
        }
        .invocation()
    };
    let call = call_with_callers(0);
    let first = id(&call, Some("a"), 0);
    assert_eq!(first, id(&call_with_callers(1), Some("a"), 0));
    let others = [
        id(&call, Some("a"), 1),
        id(&call, Some("b"), 0),
        id(&call, None, 0),
        id(
            &CallContext {
                attempts: 1,
                ..call.clone()
            },
            Some("a"),
            0,
        ),
        id(
            &CallContext {
                invocation: "other".into(),
                ..call.clone()
            },
            Some("a"),
            0,
        ),
        id(
            &CallContext {
                method: MethodName::parse("n").unwrap(),
                ..call.clone()
            },
            Some("a"),
            0,
        ),
    ];
    assert!(others.iter().all(|other| *other != first));
    assert!(first.contains(' '), "so no client can have chosen it");
}

#[test]
fn turns_with_the_same_key_make_different_calls() {
    let call = call_with_callers(0);
    let id = |seed: Option<[u8; 32]>| {
        let from = CallingRun {
            call: &call,
            object: None,
            reads_only: false,
            is_atomic: false,
            is_for_client: false,
            number: 0,
        };
        let Ok(CallPlan::Send(mut outgoing)) = from.plan(callee(Some("b"), "m"), &catalog()) else {
            panic!("the call was not sent")
        };
        if let Some(seed) = seed {
            outgoing.salt_id(&seed);
        }
        outgoing.invoke.invocation
    };
    assert_eq!(id(Some([1; 32])), id(Some([1; 32])));
    assert!(id(Some([1; 32])) != id(Some([2; 32])) && id(Some([1; 32])) != id(None));
}

/// The first call of a function.
fn call_of_function(call: &CallContext) -> Invoke {
    let from = CallingRun {
        call,
        object: None,
        reads_only: false,
        is_atomic: false,
        is_for_client: false,
        number: 0,
    };
    let plan = from.plan(callee(Some("b"), "m"), &catalog()).unwrap();
    let CallPlan::Send(mut outgoing) = plan else {
        panic!("the call was not sent")
    };
    outgoing.salt_id(&arguments_digest(call).to_le_bytes());
    outgoing.invoke
}

#[test]
fn calls_of_functions_depend_on_the_outer_arguments() {
    // The calls of the outer function, and of a function that it calls without arguments.
    let calls = |payload: &'static str, form| {
        let outer = CallContext {
            invocation: "a/b".into(),
            payload: payload.into(),
            form,
            ..call_with_callers(0)
        };
        let first = call_of_function(&outer);
        let inner = CallContext {
            invocation: first.invocation.clone(),
            chain: first.chain.clone(),
            ..call_with_callers(0)
        };
        [first, call_of_function(&inner)]
    };
    for depth in 0..2 {
        let id = |payload, form| calls(payload, form)[depth].invocation.clone();
        let call = &calls("1", PayloadForm::Json)[depth];
        assert_eq!(call.invocation, id("1", PayloadForm::Json));
        assert_ne!(call.invocation, id("2", PayloadForm::Json));
        assert_ne!(call.invocation, id("1", PayloadForm::Raw));
    }
}

#[test]
fn guest_gets_only_certain_outcomes() {
    for &code in Code::ALL {
        match failure("C/b.m", Problem::new(code, "x")) {
            Ok(CallOutcome::Failed(problem)) => assert_eq!(problem.kind(), code),
            Ok(CallOutcome::Returned(_)) => panic!("{code:?} is no result"),
            Err(problem)
                if code == Code::IdempotencyMismatch || code == Code::NondeterministicReplay =>
            {
                assert_eq!(problem.kind(), Code::NondeterministicReplay);
            }
            Err(problem) if matches!(code, Code::Yield | Code::NeedsCaller) => {
                assert_eq!(problem.kind(), code);
            }
            Err(problem) => assert!(is_undecided(&problem), "{code:?}: it may be retried"),
        }
    }
    for unknown in [
        Code::Unavailable,
        Code::NoQuorum,
        Code::NotLeader,
        Code::Deadline,
        Code::Internal,
    ] {
        assert!(
            failure("C/b.m", Problem::new(unknown, "x")).is_err(),
            "{unknown:?}"
        );
    }
}

#[test]
fn call_keeps_its_id_if_its_caller_is_spelled_anew() {
    let [before, after, other] = ["payOut", "pay_out", "pay"].map(|name| {
        let call = sample("C", name).unwrap();
        planned(&call, false, callee(Some("b"), "m"))
            .sent()
            .invocation
    });
    assert_eq!(before, after);
    assert_ne!(before, other);
}

#[test]
fn rules_apply_to_any_spelling_of_a_method() {
    let mut view = catalog();
    let mut class = Class::clone(view.class("C").unwrap());
    class.methods.push(oprc_types::catalog::Method {
        name: "value".into(),
        ..Default::default()
    });
    view.classes = [class].into();
    let from = CallingRun {
        call: &call_with_callers(0),
        object: None,
        reads_only: true,
        is_atomic: false,
        is_for_client: false,
        number: 0,
    };
    let Ok(CallPlan::Send(outgoing)) = from.plan(callee(Some("b"), "Value"), &view) else {
        panic!("a read-only method may call another one");
    };
    assert_eq!(outgoing.invoke.method, "value");
}

#[test]
fn ids_of_nested_calls_never_change() {
    let call = CallContext {
        invocation: "k".into(),
        attempts: 2,
        payload: "[5]".into(),
        ..sample("C", "payOut").unwrap()
    };
    let from = CallingRun {
        call: &call,
        object: Some(&object("a")),
        reads_only: false,
        is_atomic: false,
        is_for_client: false,
        number: 3,
    };
    let Ok(CallPlan::Send(mut outgoing)) = from.plan(callee(Some("b"), "m"), &catalog()) else {
        panic!("the call is allowed");
    };
    let id = |outgoing: &OutgoingCall| outgoing.invoke.invocation.to_string();
    assert_eq!(id(&outgoing), "nested c2c9eae8edae7dd3287d764a349d53da");

    outgoing.salt_id(b"seed");
    assert_eq!(id(&outgoing), "nested a620ce726ec2de7271792a8b5ae5a6e6");

    let mut calls = FunctionCalls::default();
    calls.identify(MethodKind::Plain, None, &mut outgoing);
    assert_eq!(id(&outgoing), "nested 54343c9a23e7763159175c1d558d703a");
    calls.identify(MethodKind::Task, None, &mut outgoing);
    assert_eq!(id(&outgoing), "nested a4de3cf0944ee990d50b1794723b8dc5");

    assert_eq!(
        arguments_digest(&call),
        0x22ef_c649_61b3_2dde_217b_ac5f_758d_5382
    );
}
