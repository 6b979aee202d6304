//! The ids of the nested calls of a function or task.
//!
//! No journal makes its runs take the same path, so the position of a call does not identify it.
//! Its id depends on what it calls, and on the number of such calls before it.

use std::borrow::Cow;
use std::collections::HashMap;

use oprc_types::catalog::{CatalogView, MethodKind};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ObjectId;
use oprc_types::loose_names;
use oprc_wasm::Callee;
use oprc_wasm::journal::ClockReadings;

use super::nested_calls::{OutgoingCall, short_hash};
use crate::components::class_registry::find_class;
use crate::turn::idempotency::{TIMELESS_ID_SUFFIX, client_retention_ms};

/// Covers the time of a call, and the difference between the clocks of partitions.
const EXPIRY_MARGIN_MS: u64 = 4 * 60_000;

/// The calls of one run.
#[derive(Default)]
pub(super) struct FunctionCalls {
    counts: HashMap<u128, u64>,
}

impl FunctionCalls {
    /// Gives the next call its id. The `readings` in the arguments of a task's call do not count.
    pub(super) fn identify(
        &mut self,
        kind: MethodKind,
        readings: Option<&ClockReadings>,
        outgoing: &mut OutgoingCall,
    ) {
        let mut callee = outgoing.callee.clone();
        if kind == MethodKind::Task
            && let Some(Cow::Owned(masked)) = readings.map(|it| it.mask(&outgoing.callee.payload))
        {
            callee.payload = masked.into();
        }
        let (identity, count) = self.count(kind, &callee, outgoing.reads_only());
        outgoing.salt_id(&[&identity.to_le_bytes()[..], &count.to_le_bytes()].concat());
        if callee.payload != outgoing.callee.payload {
            let id = format!("{}{TIMELESS_ID_SUFFIX}", outgoing.invoke.invocation);
            outgoing.invoke.invocation = id.into();
        }
    }

    /// Returns what identifies a call, and how many such calls the run has made with it.
    ///
    /// The attempts of a task may make different calls, so method and arguments belong to the
    /// identity. The runs of a function must make the same ones. There only the object counts,
    /// which then rejects another call under a known id instead of running it too.
    fn count(&mut self, kind: MethodKind, callee: &Callee, reads_only: bool) -> (u128, u64) {
        let is_task = kind == MethodKind::Task;
        let method = loose_names::identity(callee.method.as_str());
        let mut parts = vec![
            callee.class.as_str().as_bytes(),
            callee
                .object
                .as_ref()
                .map_or("", ObjectId::as_str)
                .as_bytes(),
        ];
        if is_task || reads_only || callee.object.is_none() {
            parts.push(&method);
        }
        if is_task {
            parts.push(&callee.payload);
        }

        let identity = short_hash(&parts);
        let count = self.counts.entry(identity).or_default();
        *count += 1;
        (identity, *count)
    }
}

/// Checks that the callee still has the outcome of this call, if an earlier attempt has made it.
/// The task has begun `age_ms` ago.
///
/// # Errors
/// `nondeterministic-replay`, which is not retried without an operator.
pub(super) fn check_outcome_is_kept(
    callee: &Callee,
    age_ms: u64,
    catalog: &CatalogView,
) -> Result<(), Problem> {
    let versions = find_class(catalog, &callee.class)?.variants();
    let retention_ms = versions.map(|class| client_retention_ms(&class.settings.limits));
    let needed_ms = age_ms + EXPIRY_MARGIN_MS;
    if retention_ms.min().is_some_and(|ms| needed_ms <= ms) {
        return Ok(());
    }

    let class = &callee.class;
    let detail = format!(
        "{callee} was not called: an earlier attempt of the task may have called it, and {class} \
         does not keep outcomes for that long"
    );
    let hint = format!(
        "if the task's calls may take effect now, raise `idempotency_retention_hours` of {class} \
         above {} and retry; otherwise deploy a task without them",
        needed_ms.div_ceil(3_600_000)
    );
    Err(Problem::new(Code::NondeterministicReplay, detail).hint(hint))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::Class;
    use oprc_types::id::{ClassName, MethodName};

    use super::*;

    fn payment(object: &str, amount: u8) -> Callee {
        Callee {
            class: ClassName::parse("C").unwrap(),
            object: Some(ObjectId::parse(object).unwrap()),
            method: MethodName::parse("pay").unwrap(),
            payload: vec![amount].into(),
            is_as_caller: false,
        }
    }

    fn ids<const N: usize>(kind: MethodKind, payments: [(&str, u8); N]) -> [(u128, u64); N] {
        let mut calls = FunctionCalls::default();
        payments.map(|(object, amount)| calls.count(kind, &payment(object, amount), false))
    }

    #[test]
    fn calls_of_a_task_keep_their_ids_in_any_order() {
        let first = ids(MethodKind::Task, [("a", 1), ("a", 2), ("b", 1), ("a", 1)]);
        let second = ids(MethodKind::Task, [("b", 1), ("a", 2), ("a", 1), ("a", 1)]);
        assert_eq!(second, [2, 1, 0, 3].map(|n| first[n]));
        assert!((1..4).all(|n| !first[..n].contains(&first[n])));
    }

    #[test]
    fn call_of_a_task_keeps_its_id_if_its_method_is_spelled_anew() {
        let [before, after, other] = ["payOut", "pay_out", "pay"].map(|name| {
            let mut callee = payment("a", 1);
            callee.method = MethodName::parse(name).unwrap();
            FunctionCalls::default().count(MethodKind::Task, &callee, false)
        });
        assert_eq!(before, after);
        assert_ne!(before, other);
    }

    #[test]
    fn calls_of_a_function_are_counted_for_each_object() {
        let [ann, bob] = ids(MethodKind::Plain, [("ann", 1), ("bob", 1)]);
        assert_eq!(ids(MethodKind::Plain, [("bob", 1), ("ann", 2)]), [bob, ann]);
    }

    #[test]
    fn task_makes_no_call_whose_outcome_may_have_expired() {
        let check = |age_hours: u64, retention_hours| {
            let mut class = Class {
                name: "C".into(),
                ..Class::default()
            };
            class.settings.limits.idempotency_retention_hours = retention_hours;
            let catalog = CatalogView {
                classes: [class].into(),
                ..CatalogView::default()
            };
            check_outcome_is_kept(&payment("a", 1), age_hours * 3_600_000, &catalog)
                .map_err(|problem| problem.kind())
        };
        assert_eq!(check(23, 24), Ok(()));
        assert_eq!(check(24, 24), Err(Code::NondeterministicReplay));
        assert_eq!(check(24, 26), Ok(()));
    }
}
