//! Operators learn what the cluster can still lose: from `oprc status`, from metrics, and from one
//! line in the logs for each change.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Cluster, Party, Plan, eventually, guests, run};

/// Partitions of the default grid.
const PARTITIONS: u64 = 16;

async fn logged(cluster: &Cluster, party: Party, text: &str) {
    eventually(&format!("{party:?} logs {text:?}"), || async {
        cluster.log(party).contains(text).then_some(())
    })
    .await;
}

/// Waits until the gateway's metrics have this number of spare hosts, and all partitions have
/// `risk` and no other.
async fn measured(cluster: &Cluster, spare_hosts: u64, risk: Option<&str>) {
    eventually(
        &format!("the metrics have {spare_hosts} spare hosts and the risk {risk:?}"),
        || async {
            let metrics = Metrics::of(&cluster.gateway(0)).await;
            let is_right = ["no-majority", "no-spare", "one-copy"]
                .into_iter()
                .all(|name| {
                    let expected = if risk == Some(name) { PARTITIONS } else { 0 };
                    metrics.sum("oprc_mesh_partitions_at_risk", &[("risk", name)]) == expected
                });
            (is_right && metrics.sum("oprc_mesh_spare_hosts", &[]) == spare_hosts).then_some(())
        },
    )
    .await;
}

#[test]
#[ignore = "slow"]
fn two_hosts_are_one_copy_too_few() {
    run(async {
        let cluster = Plan::of(2).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let status = cluster.cli(&["status"]).await;
        assert!(
            status.err.contains("have one copy") && status.err.contains("three hosts"),
            "{status:?}"
        );
        for party in [Party::Host(0), Party::Gateway(0)] {
            logged(&cluster, party, "have one copy").await;
        }
        measured(&cluster, 0, Some("one-copy")).await;
    });
}

#[test]
#[ignore = "slow"]
fn each_lost_host_leaves_a_line_in_the_logs() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        eventually("the status names the spare host only", || async {
            let status = cluster.cli(&["status"]).await;
            let has_spare = status.out.contains("1 more host can be lost");
            (has_spare && status.err.is_empty()).then_some(())
        })
        .await;
        for host in 0..3 {
            let log = cluster.log(Party::Host(host));
            assert!(
                !log.contains("(reason INVALID) in response to an OpenSyn"),
                "{log}"
            );
        }
        let lost = |text: &str| text.matches("a host is unreachable").count();
        for (killed, risk) in [
            (2, "if one more host is lost"),
            (1, "accept no writes, because"),
        ] {
            cluster.kill(Party::Host(killed));
            for party in [Party::Host(0), Party::Gateway(0)] {
                logged(&cluster, party, risk).await;
                assert_eq!(
                    lost(&cluster.log(party)),
                    3 - killed,
                    "{}",
                    cluster.log(party)
                );
            }
        }
        assert!(
            cluster
                .cli(&["status"])
                .await
                .err
                .contains("accept no writes, because")
        );
    });
}

#[test]
#[ignore = "slow"]
fn metrics_follow_lost_and_returned_hosts() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        measured(&cluster, 1, None).await;
        for (killed, risk) in [(2, "no-spare"), (1, "no-majority")] {
            cluster.kill(Party::Host(killed));
            measured(&cluster, 0, Some(risk)).await;
        }
        for host in [1, 2] {
            cluster.start_host(host).await;
        }
        measured(&cluster, 1, None).await;
    });
}

#[test]
#[ignore = "slow"]
fn replica_that_does_not_catch_up_is_no_copy() {
    run(async {
        let cluster = Plan::of(3).cuttable().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Stalled", guests::prober(), "").await;
        let leader = cluster.leader_of("Stalled", "a").await;
        let [cut, other] = [1, 2].map(|step| (leader + step) % 3);
        // The gateway still reaches the host.
        cluster.part(
            &[Party::Host(cut)],
            &[Party::Host(leader), Party::Host(other)],
        );
        eventually("a write is acknowledged", || async {
            let write = class.object("a").field("PUT", "k").octets("v");
            (write.try_send().await.ok()?.status < 300).then_some(())
        })
        .await;
        let problem = "cannot exchange messages with a majority";
        eventually("the status names the cause", || async {
            let status = cluster.cli(&["status"]).await;
            (status.out.contains(problem) && !status.out.contains("can be lost")).then_some(())
        })
        .await;
        measured(&cluster, 0, Some("no-spare")).await;
        cluster.heal();
        measured(&cluster, 1, None).await;
    });
}

#[test]
#[ignore = "slow"]
fn status_names_broken_links_that_stop_no_call() {
    run(async {
        let cluster = Plan::of(3).cuttable().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let leader = cluster.leader_of("Any", "any").await;
        let [one, other] = [1, 2].map(|step| Party::Host((leader + step) % 3));
        for (from, problem, has_spare) in [
            (other, "it gets no heartbeats from", false),
            (Party::Gateway(0), "this gateway has no link to it", true),
        ] {
            cluster.part(&[from], &[one]);
            eventually(problem, || async {
                let status = cluster.cli(&["status"]).await.out;
                (status.contains(problem) && status.contains("can be lost") == has_spare)
                    .then_some(())
            })
            .await;
            cluster.heal();
        }
    });
}
