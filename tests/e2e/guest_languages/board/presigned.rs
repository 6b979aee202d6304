//! An S3 server that checks signatures accepts the board's presigned URLs only as they were signed,
//! and only until they expire.

use oprc_tests::{Call, Http, Object, PATIENCE, Reply, within};
use serde_json::{Value, json};

use super::deployment::Deployment;

const CONTENT: &str = "the plan";

/// The URLs of a file that was uploaded, downloaded and removed.
pub(super) struct UsedUrls {
    upload: String,
    download: String,
}

impl UsedUrls {
    /// Leaves the bucket empty.
    pub(super) async fn after_a_transfer(deployment: &Deployment) -> Self {
        let board = deployment.class().object("presigned");
        board.invoke("create", json!(["Files"])).await.ok();
        let card = result(&board, "addCard", json!(["Plan"])).await["id"].take();
        let arguments = json!([card, "plan ü's.txt", CONTENT.len()]);
        let started = result(&board, "startUpload", arguments).await;
        let upload = started["url"].as_str().unwrap().to_owned();
        let key = started["key"].as_str().unwrap();

        let longer_life = upload.replace("X-Amz-Expires=60", "X-Amz-Expires=600");
        for (url, content) in [
            (&upload, "a longer text"),
            (&upload.replace(key, "other"), CONTENT),
            (&longer_life, CONTENT),
        ] {
            let reply = request("PUT", url).octets(content).send().await;
            assert_refused(reply, "SignatureDoesNotMatch");
        }
        assert_eq!(deployment.bucket.files(), 0);
        request("PUT", &upload).octets(CONTENT).send().await.ok();
        board.invoke("finishUpload", json!([card, key])).await.ok();

        let download = result(&board, "downloadUrl", json!([card, key])).await;
        let download = download.as_str().unwrap().to_owned();
        let file = request("GET", &download).send().await.ok();
        assert_eq!(file.body, CONTENT);
        assert_eq!(
            file.header("content-disposition"),
            Some("attachment;filename*=UTF-8''plan%20%C3%BC%27s.txt")
        );
        let deletion = request("DELETE", &download).send().await;
        assert_refused(deletion, "SignatureDoesNotMatch");
        let unsigned = request("GET", download.split('?').next().unwrap());
        assert_refused(unsigned.send().await, "AccessDenied");

        board.invoke("delete", json!([])).await.ok();
        deployment.wait_for_an_empty_bucket().await;
        Self { upload, download }
    }

    /// Waits until the younger URL has expired, and checks both.
    pub(super) async fn expire(self) {
        let refusal = within(2 * PATIENCE, "the URL has expired", || async {
            let reply = request("GET", &self.download).send().await;
            (reply.status != 404).then_some(reply)
        });
        assert_refused(refusal.await, "Request has expired");
        let upload = request("PUT", &self.upload).octets(CONTENT);
        assert_refused(upload.send().await, "Request has expired");
    }
}

async fn result(board: &Object, method: &str, arguments: Value) -> Value {
    board.invoke(method, arguments).await.ok().json()
}

fn request(method: &str, url: &str) -> Call {
    let rest = url.strip_prefix("http://").unwrap();
    let (host, path) = rest.split_at(rest.find('/').unwrap());
    Http::at(host.parse().unwrap())
        .call(method, path)
        .host(host)
}

fn assert_refused(reply: Reply, reason: &str) {
    let text = String::from_utf8_lossy(&reply.expect(403).body).into_owned();
    assert!(text.contains(reason), "{text}");
}
