//! `oprc cluster check-upgrade` says whether a server can be upgraded.

use oprc_tests::{Kind, Server, both, eventually};

both!(check_names_obstacles);

async fn check_names_obstacles(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let check = ["cluster", "check-upgrade", "--backups", "backups"];
    let missing = server.cli(&check).await;
    assert!(
        missing.code == 1 && missing.out.contains("oprc backup create backups"),
        "{missing:?}"
    );
    // right after the start, a partition may be without a leader
    let created =
        || async { (server.cli(&["backup", "create", "backups"]).await.code == 0).then_some(()) };
    eventually("a backup is created", created).await;
    let possible = eventually("the server can be upgraded", || async {
        let found = server.cli(&check).await;
        (found.code == 0).then_some(found.out)
    })
    .await;
    for part in [
        "can be upgraded now",
        "the cluster and this program have version",
        "fewer than three replicas",
    ] {
        assert!(possible.contains(part), "{part}: {possible}");
    }
    let json = server
        .cli(&[&check[..], &["--output", "json"]].concat())
        .await
        .json();
    assert!(json["items"].is_array(), "{json}");
}
