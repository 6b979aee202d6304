//! Whether a call waits or aborts at an object that an older transaction has locked.

#![allow(clippy::unwrap_used)]

use std::future::pending;
use std::pin::pin;

use futures::FutureExt as _;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{
    CalledInTransaction, Invoke, Transaction, TransactionRequest, TransactionStep,
    TransactionStepResult, TurnAge,
};

use super::test_host::{TestHost, soon};
use crate::executor::participant;

const OLDER: u64 = 1;
const YOUNGER: u64 = 2;

/// A transaction, and its call of the object `a`.
fn transaction(host: &TestHost, begun_ms: u64) -> (Transaction, Invoke) {
    let age = TurnAge {
        begun_ms,
        number: 0,
    };
    let transaction = Transaction {
        id: begun_ms.to_string(),
        node: host.odgm.node_id().0,
        age,
        left_ms: 60_000,
        ..Transaction::default()
    };
    let invoke = Invoke {
        class: "C".into(),
        object: Some("a".into()),
        method: "other".into(),
        age: Some(age),
        may_yield: true,
        ..Invoke::default()
    };
    (transaction, invoke)
}

async fn call(host: &TestHost, begun_ms: u64) -> Result<CalledInTransaction, Problem> {
    let (transaction, invoke) = transaction(host, begun_ms);
    Box::pin(participant::call(&host.turns, transaction, &invoke, soon())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn younger_call_waits_until_the_older_transaction_waits_too() {
    let host = TestHost::new().await;
    let older = host.turns.transactions.join(transaction(&host, OLDER).0);
    let mut younger = Box::pin(call(&host, YOUNGER));
    // On a busy machine, the guest of the older one can be interrupted, which counts as a wait.
    let mut is_waiting = false;
    for _ in 0..100 {
        older.add_call(&call(&host, OLDER).await.unwrap()).unwrap();
        is_waiting = (&mut younger).now_or_never().is_none();
        if is_waiting {
            break;
        }
        older.roll_back();
        younger.set(call(&host, YOUNGER));
    }
    assert!(is_waiting);

    assert!(
        older
            .run(None, pin!(pending::<()>()))
            .now_or_never()
            .is_none()
    );
    assert_eq!(younger.await.unwrap_err().kind(), Code::Yield);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn younger_call_aborts_for_the_transaction_of_another_host() {
    let host = TestHost::new().await;
    let (transaction, invoke) = transaction(&host, OLDER);
    let older = host.turns.transactions.join(transaction.clone());
    let request = TransactionRequest {
        transaction,
        step: Some(TransactionStep::Call(invoke)),
    };
    let answer = Box::pin(participant::run_step(&host.turns, request, soon())).await;
    let Some(TransactionStepResult::Called(called)) = answer.unwrap().result else {
        unreachable!("the step is a call");
    };
    older.add_call(&called).unwrap();

    assert_eq!(call(&host, YOUNGER).await.unwrap_err().kind(), Code::Yield);
    host.odgm.shutdown().await;
}
