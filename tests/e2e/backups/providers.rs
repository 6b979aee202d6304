//! The backup commands follow the rules of S3, Google Cloud Storage and Azure for credentials and
//! for protected files.

use std::collections::HashSet;

use hyper::Method;
use oprc_tests::{Cli, Kind, Server, run};

use super::mock_bucket::{AZURE, Fault, GOOGLE, MACHINE_IDENTITY, MockBucket, S3};

#[test]
fn empty_variables_select_the_identity_of_the_machine() {
    run(async {
        let home = tempfile::tempdir().unwrap();
        let bucket = MockBucket::start();
        bucket.state().faults = Some(Box::new(|head, _| {
            let authorization = head.headers["authorization"].to_str().unwrap();
            let is_machine = authorization.contains(MACHINE_IDENTITY);
            (!is_machine).then_some(Fault::Reject(403, "AccessDenied"))
        }));
        let mut env = bucket.env();
        env.push(("HOME", home.path().to_str().unwrap()));
        env.extend(
            [
                "AWS_ACCESS_KEY_ID",
                "AWS_SECRET_ACCESS_KEY",
                "AWS_SESSION_TOKEN",
                "AWS_REGION",
                "AWS_ENDPOINT_URL_S3",
                "GOOGLE_APPLICATION_CREDENTIALS",
                "GOOGLE_BEARER_TOKEN",
                "AZURE_STORAGE_ACCOUNT_KEY",
            ]
            .map(|name| (name, "")),
        );
        for location in [S3, GOOGLE, AZURE] {
            let listed = Cli::run(&["backup", "ls", location], home.path(), &env, None).await;
            let error = listed.fails(2);
            assert!(error.contains("has no backups"), "{error}");
        }
        assert_eq!(bucket.state().requests.len(), 3);
    });
}

#[test]
fn uploads_have_the_checksum_that_object_lock_demands() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let bucket = MockBucket::start();
        bucket.state().faults = Some(Box::new(|head, _| {
            let has_checksum = head.headers.contains_key("x-amz-checksum-sha256");
            let is_refused = head.method == Method::PUT && !has_checksum;
            is_refused.then_some(Fault::Reject(400, "InvalidRequest"))
        }));
        archive_and_verify(&server, &bucket, S3).await;
    });
}

#[test]
fn upload_whose_response_is_lost_succeeds_although_files_cannot_be_replaced() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        for (location, refusal) in [
            (GOOGLE, Fault::Reject(403, "RetentionPolicyNotMet")),
            (AZURE, Fault::Reject(409, "BlobImmutableDueToPolicy")),
        ] {
            let bucket = MockBucket::start();
            let mut written = HashSet::new();
            bucket.state().faults = Some(Box::new(move |head, file| {
                (head.method == Method::PUT).then(|| {
                    if written.insert(file.to_owned()) {
                        Fault::LostResponse
                    } else {
                        refusal
                    }
                })
            }));
            archive_and_verify(&server, &bucket, location).await;

            let bucket = MockBucket::start();
            bucket.state().faults = Some(Box::new(move |head, _| {
                (head.method == Method::PUT).then_some(refusal)
            }));
            let create = ["backup", "create", location];
            let error = server.cli_with(&create, &bucket.env(), None).await.fails(1);
            assert!(error.contains("the bucket protects this file"), "{error}");
        }
    });
}

/// Creates a backup and a restore point in an empty bucket, and checks them.
pub(super) async fn archive_and_verify(server: &Server, bucket: &MockBucket, location: &str) {
    let env = bucket.env();
    let oprc = async |command| {
        server
            .cli_with(&["backup", command, location], &env, None)
            .await
            .ok()
    };
    oprc("archive").await;
    let report = oprc("verify").await;
    assert!(
        report.contains(": complete") && report.contains("archive: intact"),
        "{report}"
    );
}
