//! The board on three hosts and two gateways, with its provider, its model and an S3 server.

use std::fs;
use std::future::ready;
use std::path::{Path, PathBuf};
use std::process::Command;

use oprc_tests::{
    Class, Cli, Cluster, Http, Minio, PATIENCE, Plan, Process, Proxy, eventually, free_port,
    require_program, within, write_secret,
};

pub(super) const WEBHOOK_SECRET: &str = "c2lnbmVk";

pub(super) struct Deployment {
    pub(super) cluster: Cluster,
    /// Leads to gateway 1, like a load balancer.
    pub(super) balancer: Proxy,
    /// The origins of the page: at gateway 0, and behind the balancer.
    pub(super) sites: [String; 2],
    pub(super) bucket: Minio,
    /// The pages and the class reach the bucket through this proxy.
    pub(super) bucket_link: Proxy,
    /// The class reaches the model through this proxy.
    pub(super) model_link: Proxy,
    pub(super) project: PathBuf,
    _provider_and_model: Process,
}

impl Deployment {
    /// Deploys a copy of the example that is built already, and changes the ports in its manifest.
    pub(super) async fn start(project: &Path) -> Self {
        require_program("node", &["--version"]);
        let port = free_port();
        let root_key = Cli::run(&["key", "token"], project, &[], None).await.ok();
        let cluster = start_cluster(project, port, root_key.trim()).await;

        let balancer = Proxy::to(cluster.gateway(1).address().port()).await;
        let sites = [cluster.gateway(0).address().port(), balancer.port]
            .map(|port| format!("http://board.localhost:{port}"));
        let provider_and_model = start_provider_and_model(project, port, &sites).await;
        let model_link = Proxy::to(port).await;
        let bucket = Minio::start("attachments", project).await;
        let bucket_link = Proxy::to(bucket.port).await;

        // The class sends no requests to the provider, so the manifest allows only the model.
        let manifest = fs::read_to_string(project.join("oprc.toml"))
            .unwrap()
            .replace(":3000/v1", &format!(":{}/v1", model_link.port))
            .replace(":3000\",", &format!(":{}\",", model_link.port))
            .replace(":3000\"", &format!(":{port}\""))
            .replace(":3001", &format!(":{}", bucket_link.port))
            .replace("\"local\"", &format!("\"{}\"", Minio::KEY_ID));
        let secrets = format!(
            "S3_SECRET = \"{}\"\nWEBHOOK_SECRET = \"{WEBHOOK_SECRET}\"",
            Minio::SECRET
        );
        let manifest = manifest.replace("[class.config]", &format!("[class.config]\n{secrets}"));
        fs::write(project.join("oprc.toml"), manifest).unwrap();

        let server = format!("http://{}", cluster.gateway(0).address());
        let env = [
            ("OPRC_SERVER", server.as_str()),
            ("OPRC_KEY", root_key.trim()),
        ];
        Cli::run(&["deploy", "--no-build"], project, &env, None)
            .await
            .ok();
        for gateway in cluster.gateways() {
            wait_for(&gateway, "/api/v1/classes/Board/http/oidc.json").await;
        }

        Self {
            cluster,
            balancer,
            sites,
            bucket,
            bucket_link,
            model_link,
            project: project.to_owned(),
            _provider_and_model: provider_and_model,
        }
    }

    /// The class as an operator reaches it.
    pub(super) fn class(&self) -> Class {
        Class {
            http: self.cluster.gateway(0),
            name: "Board".to_owned(),
        }
    }

    /// Runs the example's sender of webhooks, and returns the status that it has printed.
    pub(super) fn send_webhook(&self, secret: &str, arguments: &[&str]) -> String {
        let done = Command::new("node")
            .arg(self.project.join("local/send_webhook.js"))
            .args(arguments)
            .env(
                "OPRC_SERVER",
                format!("http://{}", self.cluster.gateway(0).address()),
            )
            .env("WEBHOOK_SECRET", secret)
            .output()
            .unwrap();
        assert!(done.status.success(), "{done:?}");
        String::from_utf8_lossy(&done.stdout).trim().to_owned()
    }

    pub(super) async fn set_model_timeout(&self, seconds: u32) {
        let value = format!("MODEL_TIMEOUT_SECONDS={seconds}");
        let command = ["class", "config", "set", "Board", &value];
        self.cluster.cli(&command).await.ok();
    }

    pub(super) async fn wait_for_an_empty_bucket(&self) {
        eventually("the bucket is empty", || {
            ready((self.bucket.files() == 0).then_some(()))
        })
        .await;
    }
}

async fn start_cluster(project: &Path, provider_port: u16, root_key: &str) -> Cluster {
    let key_file = project.join("root-key");
    write_secret(&key_file, root_key);
    let plan = Plan::of(3).gateways(2).gateway_args(&[
        "--auth",
        &format!("--root-key-file={}", key_file.display()),
        &format!("--jwt-issuer=http://127.0.0.1:{provider_port}"),
        "--jwt-audience=board",
        "--site=Board=board.localhost",
    ]);
    plan.token(root_key).start().await
}

async fn start_provider_and_model(project: &Path, port: u16, sites: &[String]) -> Process {
    let process = Process::spawn_as(
        None,
        &[("PORT", &port.to_string()), ("SITES", &sites.join(","))],
        "services",
        Path::new("node"),
        &[project.join("local/services.js").display().to_string()],
        &project.join("services.log"),
    );
    wait_for(&Http::to(port), "/jwks").await;
    process
}

async fn wait_for(server: &Http, path: &str) {
    within(4 * PATIENCE, &format!("{path} is served"), || async {
        let reply = server.get(path).try_send().await.ok()?;
        (reply.status == 200).then_some(())
    })
    .await;
}
