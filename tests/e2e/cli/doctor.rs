//! `oprc cluster doctor` finds what is wrong with a server, its settings and its data directory,
//! and changes nothing.

use oprc_tests::{Cli, Kind, Server, both, eventually, free_port, run};

both!(doctor_names_problems_and_remedies);

async fn doctor_names_problems_and_remedies(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let dir = server.data_dir();
    let dir = dir.to_str().unwrap();
    // the partitions get their leaders just after the start
    let healthy = eventually("the doctor finds no error", || async {
        let found = server.cli(&["cluster", "doctor", "--data-dir", dir]).await;
        (found.code == 0).then_some(found.out)
    })
    .await;
    for part in [
        "a process uses it",
        "settings: not checked",
        "can serve calls",
        "1 of 1 are alive",
        "all have a leader",
    ] {
        assert!(healthy.contains(part), "{part}: {healthy}");
    }
    let json = server
        .cli(&["cluster", "doctor", "--data-dir", dir, "--output", "json"])
        .await
        .json();
    let is_error = |item: &serde_json::Value| item["severity"] == "error";
    assert!(
        !json["items"].as_array().unwrap().iter().any(is_error),
        "{json}"
    );
    let contradiction = server
        .cli(&[
            "cluster",
            "doctor",
            "--",
            "up",
            "--auth",
            "--allow-anonymous",
        ])
        .await;
    assert!(
        contradiction.code == 1 && contradiction.out.contains("contradict"),
        "{contradiction:?}"
    );

    assert!(server.stop().await.success());
    std::fs::write(server.data_dir().join("format"), "999999\n").unwrap();
    let stopped = server.cli(&["cluster", "doctor", "--data-dir", dir]).await;
    assert_eq!(stopped.code, 1, "{stopped:?}");
    for part in [
        "cluster version 999999",
        "start the release of oprc",
        "cannot reach",
    ] {
        assert!(stopped.out.contains(part), "{part}: {stopped:?}");
    }
    assert_eq!(
        std::fs::read_to_string(server.data_dir().join("format")).unwrap(),
        "999999\n"
    );
}

/// A server elsewhere is not expected to run beside a data directory that a flag names.
#[test]
fn absent_data_directory_is_an_error() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let nowhere = format!("http://127.0.0.1:{}", free_port());
        let args = [
            "cluster",
            "doctor",
            "--data-dir",
            "absent",
            "--server",
            &nowhere,
        ];
        let absent = Cli::run(&args, server.scratch(), &[], None).await;
        assert!(
            absent.code == 1 && absent.out.contains("absent"),
            "{absent:?}"
        );
        assert!(
            !server.scratch().join("absent").exists(),
            "the check creates nothing"
        );
    });
}
