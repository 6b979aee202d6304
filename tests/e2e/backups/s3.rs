//! The backup commands work with a bucket of a real S3 server, and explain why they cannot use one.

use std::path::Path;

use oprc_tests::{Class, Cli, Kind, S3Server, Server, eventually, free_port, guests, run};
use oprc_types::id::Digest;
use serde_json::json;

const LOCATION: &str = "s3://backups/of/test";
const WRONG_SECRET: &str = "wrong-secret";

#[test]
#[ignore = "needs moto"]
fn backups_in_a_bucket_are_created_verified_and_restored() {
    run(async {
        let restored = Server::prepare(Kind::Embedded);
        let s3 = S3Server::start("backups", restored.scratch()).await;
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = (server.show_logs_on_panic(), restored.show_logs_on_panic());
        let env = s3.env();
        let oprc = async |args: &[&str]| server.cli_with(args, &env, None).await;
        let verify = ["backup", "verify", LOCATION];
        let empty = oprc(&verify).await.fails(2);
        assert!(empty.contains("has no backups"), "{empty}");

        let class = Class::deploy(&server, "Stored", guests::counter(), "").await;
        let object = class.object("a");
        object.put(&json!({ "n": 1 })).send().await.expect(201);
        let first = create(&server, &env).await;
        oprc(&["backup", "archive", LOCATION]).await.ok();

        // Two backups share the component, so both have the damage. The third one repairs it.
        let component = format!("of/test/pieces/{}", Digest::of(&guests::counter()));
        object.put(&json!({ "n": 2 })).send().await.expect(200);
        let second = create(&server, &env).await;
        s3.tamper(&component, Some("damaged")).await;
        let damaged = oprc(&verify).await;
        for name in [&first, &second] {
            let line = format!("{name}: s3://backups/{component} is missing or damaged");
            assert!(damaged.out.contains(&line), "{damaged:?}");
        }
        damaged.fails(1);
        s3.tamper(&component, None).await;
        let missing = oprc(&verify).await.fails(1);
        assert!(missing.contains(&component), "{missing}");
        s3.tamper(&component, Some("damaged")).await;
        let third = create(&server, &env).await;
        let complete = oprc(&verify).await.ok();
        let listed = oprc(&["backup", "ls", LOCATION]).await.ok();
        for name in [&first, &second, &third] {
            assert!(
                complete.contains(&format!("{name}: complete")),
                "{complete}"
            );
            assert!(listed.contains(name), "{listed}");
        }
        assert!(complete.contains("archive: intact"), "{complete}");
        let prune = ["backup", "prune-archive", LOCATION, "--before", "1ms ago"];
        oprc(&prune).await.ok();
        let pruned = oprc(&verify).await.ok();
        assert!(!pruned.contains("archive"), "{pruned}");
        let check = oprc(&["cluster", "check-upgrade", "--backups", LOCATION]).await;
        assert!(check.out.contains("backup: the newest one is"), "{check:?}");

        let address = format!("{}/a", class.name);
        let restore = ["backup", "restore-objects", LOCATION, &address];
        let flags = ["--overwrite", "--backup", &first];
        oprc(&[&restore[..], &flags].concat()).await.ok();
        assert_eq!(object.fields().await, json!({ "n": 1 }));

        server.kill_host();
        let data_dir = restored.data_dir();
        let data_dir = data_dir.to_str().unwrap();
        oprc(&["backup", "restore", LOCATION, "--data-dir", data_dir])
            .await
            .ok();
        restored.launch().await;
        let object = class.through(&restored.http()).object("a");
        assert_eq!(object.fields().await, json!({ "n": 2 }));
        object
            .invoke("increment", json!({ "by": 1 }))
            .await
            .expect(200);

        errors_name_their_cause(&s3, server.scratch()).await;
    });
}

/// Creates a backup, and returns its name.
async fn create(server: &Server, env: &[(&str, &str)]) -> String {
    eventually("a backup is created", || async {
        let created = server
            .cli_with(&["backup", "create", LOCATION], env, None)
            .await;
        // A partition may be without a leader for a moment, but the bucket must work.
        assert!(!created.err.contains(LOCATION), "{created:?}");
        let name = created.out.strip_prefix("created backup ")?;
        name.split(' ').next().map(str::to_owned)
    })
    .await
}

async fn errors_name_their_cause(s3: &S3Server, dir: &Path) {
    let fails = async |location: &str, changes: &[(&str, &str)], parts: &[&str]| {
        let env = [&s3.env()[..], changes].concat();
        let error = Cli::run(&["backup", "ls", location], dir, &env, None)
            .await
            .fails(1);
        for part in [location].iter().chain(parts) {
            assert!(error.contains(part), "{part}: {error}");
        }
        assert!(!error.contains(WRONG_SECRET), "{error}");
    };
    let wrong_key = [("AWS_SECRET_ACCESS_KEY", WRONG_SECRET)];
    fails(
        LOCATION,
        &wrong_key,
        &["SignatureDoesNotMatch", "AWS_SECRET_ACCESS_KEY"],
    )
    .await;
    fails("s3://absent", &[], &["NoSuchBucket", "create it"]).await;
    let closed = format!("http://127.0.0.1:{}", free_port());
    let unreachable = [("AWS_ENDPOINT_URL", closed.as_str())];
    fails(LOCATION, &unreachable, &["refused", "AWS_ENDPOINT_URL"]).await;
}
