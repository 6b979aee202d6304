//! The order of hosts and the end of attempts, in paused time.

use parking_lot::Mutex;
use tokio::time::{sleep, sleep_until};

use super::*;
use crate::config::MeshConfig;
use crate::mesh::Mesh;

const HOSTS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const LONG: Duration = Duration::from_mins(1);

/// A process that knows [`HOSTS`]. Those in `sick` can commit nothing.
async fn mesh(sick: &[u64]) -> Mesh {
    let mesh = Mesh::open(MeshConfig::default()).await.unwrap();
    for host in HOSTS {
        mesh.directory().add_live_node(host);
        mesh.directory()
            .set_available(host, !sick.contains(&host.0));
    }
    mesh
}

fn order(mesh: &Mesh, idempotency: Idempotency) -> [u64; 4] {
    let mut attempts = Attempts::new(mesh);
    std::array::from_fn(|_| attempts.choose(&HOSTS, idempotency).unwrap().0)
}

fn any_host() -> Candidates {
    Candidates::AnyOf(HOSTS.to_vec())
}

#[tokio::test]
async fn sick_silent_and_lost_hosts_are_asked_last() {
    assert_eq!(order(&mesh(&[1]).await, Idempotency::Safe), [2, 3, 1, 2]);

    let mesh = mesh(&[]).await;
    mesh.directory().set_silent(NodeId(2), true);
    assert_eq!(order(&mesh, Idempotency::Safe), [1, 3, 2, 1]);
    mesh.directory().set_silent(NodeId(2), false);
    mesh.directory().remove_live_node(NodeId(1));
    assert_eq!(order(&mesh, Idempotency::Safe), [2, 3, 1, 2]);
}

#[tokio::test]
async fn unrepeatable_request_goes_to_a_sick_host_only_if_all_are_sick() {
    assert_eq!(order(&mesh(&[1]).await, Idempotency::None), [2, 3, 2, 3]);
    assert_eq!(
        order(&mesh(&[1, 2, 3]).await, Idempotency::None),
        [1, 2, 3, 1]
    );
}

#[tokio::test]
async fn healthy_hosts_share_the_requests_evenly() {
    let mesh = mesh(&[2]).await;
    let first = |offset| Attempts::with_offset(&mesh, offset).choose(&HOSTS, Idempotency::Safe);
    assert_eq!([0, 1, 2, 3].map(|it| first(it).unwrap().0), [1, 3, 1, 3]);
}

#[tokio::test(start_paused = true)]
async fn long_attempt_is_cancelled_only_if_it_can_be_repeated_on_a_better_host() {
    let leader = |id| Candidates::Leader(NodeId(id));
    for (sick, candidates, has_better) in [
        (vec![], leader(1), false),
        (vec![1], leader(1), false),
        (vec![], leader(2), true),
        (vec![], any_host(), false),
        (vec![1], any_host(), true),
        (vec![1, 2, 3], any_host(), false),
    ] {
        let mesh = mesh(&sick).await;
        for idempotency in [
            Idempotency::None,
            Idempotency::Safe,
            Idempotency::Idempotent,
        ] {
            let result = Attempts::new(&mesh)
                .wait(NodeId(1), idempotency, || candidates.clone(), sleep(LONG))
                .await;
            let is_cancelled = has_better && idempotency != Idempotency::None;
            assert_eq!(
                result.err().map(|problem| problem.execution()),
                is_cancelled.then_some(Execution::Unknown),
                "{sick:?} {candidates:?} {idempotency:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn sick_host_gets_more_time_with_each_attempt() {
    let mesh = mesh(&[1]).await;
    let mut attempts = Attempts::new(&mesh);
    for succeeds in [false, false, true] {
        let response = sleep(3 * GRACE.delay(0));
        let result = attempts.wait(NodeId(1), Idempotency::Safe, any_host, response);
        assert_eq!(result.await.is_ok(), succeeds);
    }
}

#[tokio::test(start_paused = true)]
async fn hosts_that_hang_unnoticed_leave_time_for_the_last_one() {
    let mesh = mesh(&[]).await;
    let deadline = Instant::now() + LONG;
    let ask = |host: NodeId, until: Instant| async move {
        if host == NodeId(3) {
            return Ok(until);
        }
        sleep_until(until).await;
        Err(Problem::new(Code::Deadline, ""))
    };
    let answer = Attempts::new(&mesh).first_success(HOSTS.to_vec(), deadline, ask);
    assert_eq!(answer.await, Ok(deadline));
}

#[tokio::test(start_paused = true)]
async fn host_that_falls_sick_is_asked_again_after_the_others_and_their_leader() {
    let mesh = mesh(&[]).await;
    let asked = Mutex::new(Vec::new());
    let ask = |host: NodeId, _| {
        asked.lock().push(host.0);
        mesh.directory().set_available(NodeId(1), false);
        async move {
            if host != NodeId(1) {
                return Err(Problem {
                    leader: 3,
                    ..Problem::new(Code::NotLeader, "")
                });
            }
            sleep(LONG).await;
            Ok(())
        }
    };
    let deadline = Instant::now() + 4 * LONG;
    let answer = Attempts::new(&mesh).first_success(HOSTS[..2].to_vec(), deadline, ask);
    assert_eq!(answer.await, Ok(()));
    assert_eq!(*asked.lock(), [1, 2, 3, 1]);
}
