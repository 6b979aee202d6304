//! `oprc cluster grid` and its errors, and what other commands show of labels and grids.

use std::fs;

use oprc_tests::{Cli, Kind, Server, embedded, eventually, guests};

embedded!(grid_is_created_used_changed_and_removed);

async fn grid_is_created_used_changed_and_removed(kind: Kind) {
    let server = Server::prepare(kind);
    server.set_ingress_args(&["--reserved-for", "tenant=acme", "--label", "disk=ssd"]);
    server.launch().await;
    let _logs_on_panic = server.show_logs_on_panic();

    create_and_deploy(&server).await;
    check_refusals(&server).await;
    update(&server).await;
    lose_the_label(&server).await;

    oprc(&server, "rm AcmeOrder --purge").await.ok();
    shows(&server, "cluster grid remove acme", "removed grid acme").await;
    assert!(!oprc(&server, "cluster grid ls").await.ok().contains("acme"));
    for operation in ["create-grid", "update-grid", "remove-grid"] {
        shows(&server, "cluster audit", operation).await;
    }
}

async fn create_and_deploy(server: &Server) {
    let create = "cluster grid create acme --selector tenant=acme --classes Acme* --replicas 1";
    for line in [&format!("{create} --or-update"), create] {
        shows(server, line, "acme 16 1 tenant=acme Acme* 0 1").await;
    }

    let dir = server.scratch();
    let manifest = "[class]\nname = 'AcmeOrder'\ncomponent = 'counter.wasm'\ngrid = 'acme'";
    fs::write(dir.join("counter.wasm"), guests::counter()).unwrap();
    fs::write(dir.join("oprc.toml"), manifest).unwrap();
    oprc(server, "deploy").await.ok();
    shows(server, "invoke AcmeOrder/a increment [5]", "5").await;

    shows(server, "status", "disk=ssd, tenant=acme (reserved)").await;
    shows(server, "status", "acme 16 1 tenant=acme Acme* 1 1").await;
    let placement = "grid acme on hosts with tenant=acme";
    shows(server, "class describe AcmeOrder", placement).await;
}

async fn check_refusals(server: &Server) {
    for (line, code, part) in [
        ("create b", 2, "--classes"),
        ("create b --classes *B", 2, "followed by *"),
        ("create b --classes B --selector acme", 2, "KEY=VALUE"),
        ("create b --classes B --selector tenant=acme", 1, "1 host"),
        ("create b --classes B --selector disk=ssd", 1, "0 hosts"),
        ("create acme --classes Acme*", 1, "other settings"),
        (
            "create acme --classes Acme* --partitions 2 --or-update",
            1,
            "other settings",
        ),
        ("update acme", 2, "--selector"),
        ("update acme --replicas 2", 1, "odd number"),
        ("update acme --selector=", 1, "without a reservation"),
        ("update acme --classes B", 1, "AcmeOrder"),
        ("update b --replicas 1", 1, "oprc cluster grid"),
        ("remove acme --force", 1, "--purge"),
    ] {
        let refused = oprc(server, &format!("cluster grid {line}")).await;
        let complaint = refused.fails(code);
        assert!(complaint.contains(part), "{line}: {complaint}");
    }
}

async fn update(server: &Server) {
    let upsert = "cluster grid create acme --or-update --replicas 1 --selector tenant=acme";
    shows(server, &format!("{upsert} --classes B,Acme*"), "Acme*,B").await;

    // what the command line does not name stays, also if the settings file has a value for hosts
    fs::write(server.scratch().join("host.toml"), "replicas = 5").unwrap();
    let line = "cluster grid update acme --selector tenant=acme,disk=ssd --config host.toml";
    shows(server, line, "acme 16 1 disk=ssd,tenant=acme Acme*,B 1 1").await;
}

/// The only host no longer matches the selector, so the replicas have nowhere to go.
async fn lose_the_label(server: &Server) {
    server.stop().await;
    server.set_ingress_args(&["--reserved-for", "tenant=acme"]);
    server.launch().await;

    let findings = eventually("the doctor warns of the grid", || async {
        let found = oprc(server, "cluster doctor").await.out;
        found.contains("acme has too few hosts").then_some(found)
    })
    .await;
    assert!(findings.contains("not yet on the hosts"), "{findings}");
    shows(server, "cluster grid ls", "0, and still on 1 other").await;
}

async fn oprc(server: &Server, line: &str) -> Cli {
    server.cli(&line.split(' ').collect::<Vec<_>>()).await
}

/// Checks that a command succeeds and prints `part`, with any space between its words.
async fn shows(server: &Server, line: &str, part: &str) {
    let output = oprc(server, line).await.ok();
    let words: Vec<_> = output.split_whitespace().collect();
    assert!(words.join(" ").contains(part), "{line}: {output}");
}
