//! The official clients of the Model Context Protocol list and call tools through gateways with
//! `--auth`. Each repeats a payment with its key at the other gateway, and pays once.

use std::process::Command;

use oprc_tests::{Class, Cli, Plan, eventually, guests, require, run, tool_dir, write_secret};
use serde_json::json;

const MANIFEST: &str = "readonly = ['balance']
allow.methods = ['balance', 'withdraw']
mcp = { object = 'caller', tools = ['balance', 'withdraw'] }";

/// The scripts. Their arguments are a token and the URLs of the class at both gateways.
fn clients() -> [(&'static str, Command); 2] {
    let installed = |tool: &str, mark: &str| {
        let folder = tool_dir(tool).filter(|folder| folder.join(mark).exists());
        require(tool, folder)
    };
    let mut node = Command::new("node");
    node.args(["--input-type=module", "-e", include_str!("mcp_client.mjs")]);
    node.current_dir(installed("mcp-node", ".tool"));
    let mut python = Command::new(installed("mcp-python", ".tools").join("bin/python"));
    python.args(["-I", "-c", include_str!("mcp_client.py")]);
    [("node", node), ("python", python)]
}

#[test]
#[ignore = "needs Node.js and Python"]
fn official_clients_call_tools_and_pay_once() {
    let clients = clients();
    run(async {
        let folder = tempfile::tempdir().unwrap();
        let root = Cli::run(&["key", "token"], folder.path(), &[], None)
            .await
            .ok();
        let file = folder.path().join("root");
        write_secret(&file, &root);
        let plan = Plan::of(3).gateways(2).gateway_args(&[
            "--auth",
            "--root-key-file",
            file.to_str().unwrap(),
        ]);
        let cluster = plan.token(root.trim()).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Account", guests::account(), MANIFEST).await;
        for (name, mut client) in clients {
            let account = class.object(format!("key:{name}"));
            account.invoke("deposit", json!([100])).await.expect(200);
            let wanted = json!({ "name": name, "scopes": [format!("call:{}", class.name)] });
            let key = class
                .http
                .post("/api/v1/keys")
                .json(&wanted)
                .send()
                .await
                .expect(201)
                .json();
            let token = key["token"].as_str().unwrap();
            client.arg(token);
            for gateway in cluster.gateways() {
                eventually("the gateway knows the key", || async {
                    let reply = gateway.with_key(token).get(class.path()).send().await;
                    (reply.status == 200).then_some(())
                })
                .await;
                client.arg(format!("http://{}{}/mcp", gateway.address(), class.path()));
            }
            let done = tokio::task::spawn_blocking(move || client.output())
                .await
                .unwrap()
                .unwrap();
            assert!(
                done.status.success(),
                "{name}: {}",
                String::from_utf8_lossy(&done.stderr)
            );
            assert_eq!(
                account.fields().await,
                json!({ "balance": 70, "transfers": 2 }),
                "{name}"
            );
        }
    });
}
