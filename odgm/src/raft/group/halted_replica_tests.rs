//! One replica halts, and the others go on without it.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn halted_replica_is_no_candidate_for_the_leadership() {
    let network = LocalNetwork::new(17);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "x", "1").await;
    let first = leader(&all).await.node;
    let halted = all.into_iter().find(|host| host.node != first).unwrap();
    let rest: Vec<&Host> = all
        .into_iter()
        .filter(|host| host.node != halted.node)
        .collect();
    halted.group.poison().halt(1, &"a test");
    committed(&rest, "y", "1").await;
    until("the leader knows which replicas reply", || {
        let group = &rest.iter().find(|host| host.leads().is_some())?.group;
        let responsive = group.responsive_progress();
        let has_all = rest.iter().all(|host| responsive.contains_key(&host.node));
        (has_all && !responsive.contains_key(&halted.node)).then_some(())
    })
    .await;
    committed(&rest, "z", "1").await;
}
