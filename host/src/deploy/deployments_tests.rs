//! Deployments whose work the test ends.

#![allow(clippy::unwrap_used)]

use oprc_types::wire::Deployed;
use tokio::sync::oneshot;

use super::*;

fn deployments() -> Deployments {
    Deployments::new(TaskTracker::new(), CancellationToken::new())
}

/// Begins a deployment that succeeds when the returned sender is dropped, and fails with a problem
/// that it sends.
fn begin(
    deployments: &Deployments,
    class: &str,
) -> Result<(Waiter, oneshot::Sender<Problem>), Problem> {
    begin_with(deployments, class, b"")
}

fn begin_with(
    deployments: &Deployments,
    class: &str,
    component: &[u8],
) -> Result<(Waiter, oneshot::Sender<Problem>), Problem> {
    let deployment = NewDeployment {
        components: vec![(ClassName::parse(class).unwrap(), Digest::of(component))],
        keeps_result: true,
    };
    let (finish, finished) = oneshot::channel();
    let work = |progress: Progress| async move {
        let items = vec![Deployed::default()];
        let steps = finished.map(|sent| sent.map_or_else(|_| Ok(DeployedClasses { items }), Err));
        progress.unless_replaced(steps).await
    };
    Ok((deployments.begin(deployment, work)?, finish))
}

/// Runs a deployment to its end, and returns its number.
async fn deploy(deployments: &Deployments, class: &str) -> u64 {
    let (waiter, _) = begin(deployments, class).unwrap();
    let number = waiter.number;
    let result = waiter.result(Instant::now() + RESULT_RETENTION).await;
    assert!(result.unwrap().is_ok());
    number
}

fn state(deployments: &Deployments, class: &str, number: u64) -> Result<DeploymentState, Code> {
    let class = class.to_owned();
    let status = deployments.status(&ReadDeployment { class, number }, |_| false, |_| false);
    status
        .map(|status| status.state())
        .map_err(|problem| problem.kind())
}

/// Lets the tasks of the deployments run. They share the test's thread, and wait for nothing but
/// the test.
async fn settle() {
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn deployment_ends_without_its_request() {
    let deployments = deployments();
    let (waiter, finish) = begin(&deployments, "A").unwrap();
    let number = waiter.number;
    assert!(waiter.result(Instant::now()).await.is_none());
    let state_of = |class| state(&deployments, class, number);
    assert_eq!(state_of("A"), Ok(DeploymentState::Compiling));
    let class = "A".to_owned();
    let queued = deployments.status(&ReadDeployment { class, number }, |_| true, |_| false);
    assert_eq!(queued.unwrap().state(), DeploymentState::Waiting);
    drop(finish);
    settle().await;
    assert_eq!(state_of("A"), Ok(DeploymentState::Done));
    assert_eq!(state_of("B"), Err(Code::NotFound));
}

#[tokio::test]
async fn result_is_hidden_after_the_purge_of_its_class() {
    let deployments = deployments();
    let read = ReadDeployment {
        class: "A".to_owned(),
        number: deploy(&deployments, "A").await,
    };
    assert!(deployments.status(&read, |_| false, |_| false).is_ok());
    let hidden = deployments.status(&read, |_| false, |_| true);
    assert_eq!(hidden.unwrap_err().kind(), Code::NotFound);
}

#[tokio::test]
async fn only_a_successful_deployment_replaces_earlier_ones() {
    let deployments = deployments();
    let state_of = |class, waiter: &Waiter| state(&deployments, class, waiter.number).unwrap();
    let (slow, _finish_slow) = begin_with(&deployments, "A", b"slow").unwrap();
    let (same, _finish_same) = begin_with(&deployments, "A", b"fix").unwrap();
    let (other, _finish_other) = begin(&deployments, "B").unwrap();
    let (invalid, fail) = begin_with(&deployments, "A", b"invalid").unwrap();
    let (_fix, finish_fix) = begin_with(&deployments, "A", b"fix").unwrap();
    let (later, _finish_later) = begin_with(&deployments, "A", b"later").unwrap();
    fail.send(Problem::new(Code::InvalidComponent, "")).unwrap();
    settle().await;
    assert_eq!(state_of("A", &invalid), DeploymentState::Failed);
    assert_eq!(state_of("A", &slow), DeploymentState::Compiling);
    drop(finish_fix);
    settle().await;
    assert_eq!(state_of("A", &slow), DeploymentState::Failed);
    for (class, waiter) in [("A", &same), ("A", &later), ("B", &other)] {
        assert_eq!(state_of(class, waiter), DeploymentState::Compiling);
    }
}

#[tokio::test]
async fn class_past_its_quota_is_rejected() {
    let deployments = deployments();
    let _running: Vec<_> = (0..RUNNING_MAX / 2)
        .map(|_| begin(&deployments, "A").unwrap())
        .collect();
    let rejected = begin(&deployments, "A").err().unwrap();
    assert_eq!(rejected.kind(), Code::Overloaded);
    assert!(begin(&deployments, "B").is_ok());
}

#[tokio::test]
async fn oldest_result_is_dropped_past_the_limit() {
    let deployments = deployments();
    let oldest = deploy(&deployments, "Busy").await;
    let modest = deploy(&deployments, "Modest").await;
    for _ in 2..RESULTS_MAX {
        deploy(&deployments, "Busy").await;
    }
    let done = Ok(DeploymentState::Done);
    assert_eq!(state(&deployments, "Busy", oldest), done);
    deploy(&deployments, "Busy").await;
    assert_eq!(state(&deployments, "Busy", oldest), Err(Code::NotFound));
    assert_eq!(state(&deployments, "Modest", modest), done);
}

#[tokio::test]
async fn result_expires() {
    let deployments = deployments();
    let number = deploy(&deployments, "A").await;
    let ended = deployments.table.lock().entries[&number].ended_at();
    let expire = |age| {
        deployments
            .table
            .lock()
            .remove_old_results(ended.unwrap() + age);
    };
    expire(RESULT_RETENTION);
    assert_eq!(state(&deployments, "A", number), Ok(DeploymentState::Done));
    expire(RESULT_RETENTION + Duration::from_millis(1));
    assert_eq!(state(&deployments, "A", number), Err(Code::NotFound));
}
