//! `oprc upgrade check` says whether a server can be upgraded, and an older program refuses the data of a newer one with the
//! version that it needs.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use oprc_tests::{Cli, Kind, Server, both, eventually, oprc, run};
use serde_json::json;

both!(check_names_obstacles_and_commands);

/// Creates a script that prints a release, as `oprc upgrade release` does.
fn write_program(server: &Server, name: &str, version: &str, log_version: u32) {
    let release = json!({ "version": version, "log_version": log_version });
    let file = server.scratch().join(name);
    fs::write(&file, format!("#!/bin/sh\necho '{release}'\n")).unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o755)).unwrap();
}

async fn check_names_obstacles_and_commands(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    // Long before their use: a child of another test may still have them open, and they cannot run until then.
    write_program(&server, "old-oprc", "0.0.1", 1);
    write_program(&server, "new oprc", "99.0.0", 999);
    let check: Vec<_> = ["upgrade", "check", "--to", "./new oprc"]
        .into_iter()
        .chain("--backups backups --max-backup-age 90m".split(' '))
        .collect();
    let missing = server.cli(&check).await;
    assert!(
        missing.code == 1 && missing.out.contains("oprc backup create backups"),
        "{missing:?}"
    );
    assert!(
        !missing.out.contains("systemctl"),
        "there are no commands before a backup: {missing:?}"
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
    let repeated = format!(
        "until oprc upgrade check --to './new oprc' --backups backups --max-backup-age 1h30m --server {};",
        server.url()
    );
    for part in [
        "can be upgraded now",
        "systemctl restart oprc@host",
        "fewer than three replicas",
        "install './new oprc' ",
        &repeated,
    ] {
        assert!(possible.contains(part), "{part}: {possible}");
    }
    let json = server
        .cli(&[&check[..], &["--output", "json"]].concat())
        .await
        .json();
    assert_eq!(
        (
            json["hosts"].as_array().unwrap().len(),
            json["commands"].as_array().unwrap().len()
        ),
        (1, 3)
    );

    let program = oprc();
    let to_same = ["upgrade", "check", "--to", program.to_str().unwrap()];
    let finished = eventually("the check of the running version passes", || async {
        let found = server.cli(&to_same).await;
        (found.code == 0 && found.out.contains("All hosts run oprc")).then_some(found.out)
    })
    .await;
    assert!(!finished.contains("systemctl"), "{finished}");

    let downgrade = server
        .cli(&["upgrade", "check", "--to", "./old-oprc"])
        .await;
    let reason = "oprc 0.0.1 reads versions up to 1; a downgrade is not possible";
    assert!(
        downgrade.code == 1 && downgrade.out.contains(reason),
        "{downgrade:?}"
    );
    let error = server
        .cli(&["upgrade", "check", "--to", "/bin/true"])
        .await
        .fails(2);
    assert!(error.contains("/bin/true upgrade release"), "{error}");
}

#[test]
fn older_program_names_the_version_that_the_data_needs() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let file = server.data_dir().join("log-version");
        let stored = eventually("the log version is stored", || async {
            fs::read_to_string(&file).ok()
        })
        .await;
        assert!(server.stop().await.success());

        fs::write(&file, "999 9.8.7\n").unwrap();
        let args = server.host_args();
        let args: Vec<_> = args.iter().map(String::as_str).collect();
        let error = Cli::run(&args, server.scratch(), &[], None).await.fails(1);
        let dir = server.data_dir();
        let reason = format!(
            "the data directory {} needs oprc 9.8.7 or a newer version: its log version is 999, and this program, oprc {}, \
             reads versions up to ",
            dir.display(),
            env!("CARGO_PKG_VERSION")
        );
        assert!(error.contains(&reason), "{error}");
        let doctor = server
            .cli(&["doctor", "--data-dir", dir.to_str().unwrap()])
            .await;
        assert!(
            doctor.code == 1 && doctor.out.contains(&reason),
            "{doctor:?}"
        );

        fs::write(&file, stored).unwrap();
        server.launch().await;
    });
}
