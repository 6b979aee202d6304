//! Isolation: what methods and their queries see of concurrent writes, and unique indexes.

use oprc_tests::{Kind, Server};
use tokio::sync::OnceCell;

/// Makes two tests of each `async fn name(_: Server)`, on shared servers with one Raft group and
/// with three groups.
macro_rules! in_one_and_three_groups {
    ($($name:ident),+ $(,)?) => {$(
        mod $name {
            #[test]
            fn one_group() {
                oprc_tests::run_on(oprc_tests::Kind::Embedded, super::$name);
            }

            #[test]
            fn three_groups() {
                oprc_tests::run(async {
                    let server = $crate::isolation::shared_three_groups().await;
                    let _logs_on_panic = server.show_logs_on_panic();
                    Box::pin(super::$name(server.clone())).await;
                });
            }
        }
    )+};
}

mod anomalies;
mod crashes;
mod own_writes;
mod query_operators;
mod readers;
mod restores;
mod unique_deployments;
mod unique_values;
mod validation;

/// Starts a server whose partitions are in three Raft groups.
async fn start_three_groups() -> Server {
    let server = Server::prepare(Kind::Embedded);
    server.start_host_with(&[("OPRC_GROUPS", "3")]);
    server.launch().await;
    server
}

pub(crate) async fn shared_three_groups() -> Server {
    static SERVER: OnceCell<Server> = OnceCell::const_new();
    SERVER.get_or_init(start_three_groups).await.clone()
}
