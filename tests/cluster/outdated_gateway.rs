//! A gateway that has missed `finalize` can serve no call, and tells its load balancer so.

use oprc_tests::{Party, Plan, eventually, run};
use oprc_types::error::Code;
use oprc_types::version::{ClusterVersion, NEWEST_VARIABLE};
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

#[test]
#[ignore = "slow"]
fn gateway_that_was_cut_off_during_finalize_is_not_ready() {
    run(async {
        let old: &str = ClusterVersion::OLDEST.to_string().leak();
        let plan = Plan::of(1).gateways(2).host_env(0, NEWEST_VARIABLE, old);
        let cluster = plan.start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        cluster.terminate(Party::Gateway(1)).await;
        cluster
            .start_gateway_with(1, &[(NEWEST_VARIABLE, old)])
            .await;
        cluster.terminate(Party::Host(0)).await;
        let new = ClusterVersion::NEWEST.to_string();
        cluster.start_host_with(0, &[(NEWEST_VARIABLE, &new)]).await;
        cluster.ready().await;

        cluster.signal(Party::Gateway(1), "STOP");
        eventually("the cluster is finalised without the gateway", || async {
            (cluster.cli(&["cluster", "finalize"]).await.code == 0).then_some(())
        })
        .await;
        cluster.signal(Party::Gateway(1), "CONT");

        let outdated = cluster.gateway(1);
        let probe = eventually("the probe names the remedy", || async {
            let probe = outdated.get("/readyz").send().await;
            let text = String::from_utf8_lossy(&probe.body);
            text.contains("upgrade the gateway").then_some(probe)
        })
        .await;
        probe.problem(Code::Unavailable);
        let endpoint = Endpoint::from_shared(format!("http://{}", outdated.address())).unwrap();
        let health = HealthClient::new(endpoint.connect().await.unwrap());
        eventually("the health service of gRPC agrees", || async {
            let checked = health.clone().check(HealthCheckRequest::default()).await;
            (checked.unwrap().get_ref().status() == ServingStatus::NotServing).then_some(())
        })
        .await;
        cluster.gateway(0).get("/readyz").send().await.expect(200);
    });
}
