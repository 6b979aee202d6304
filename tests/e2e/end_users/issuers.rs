//! Tokens as real identity providers write them.

use std::fs;

use oprc_tests::jwt_issuer::{AUDIENCE, ISSUER, JwtIssuer, claims, key_set};
use oprc_tests::{Class, Kind, Server, both, embedded, eventually, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::access::authorization::close;

embedded!(users_of_two_issuers_stay_apart_and_have_no_scopes);
both!(cluster_refuses_another_first_issuer);

const STAFF: &str = "https://staff.example";

async fn users_of_two_issuers_stay_apart_and_have_no_scopes(kind: Kind) {
    let server = Server::prepare(kind);
    let [customers, staff] = ["a", "a"].map(JwtIssuer::new);
    let mut args = vec![format!("--jwt-audience={AUDIENCE}")];
    for (file, name, issuer) in [("customers", ISSUER, &customers), ("staff", STAFF, &staff)] {
        let path = server.scratch().join(file);
        fs::write(&path, key_set(&[issuer]).to_string()).unwrap();
        args.push(format!("--jwt-issuer={name}"));
        args.push(format!("--jwt-jwks={}", path.display()));
    }
    let root = close(
        &server,
        &args.iter().map(String::as_str).collect::<Vec<_>>(),
    )
    .await;
    let _logs_on_panic = server.show_logs_on_panic();
    let manifest = "allow.functions = ['whoami']";
    let rooms = Class::deploy(&root, "Room", guests::private_room(), manifest).await;

    // A claim that is null is left out.
    let client = |issuer: &JwtIssuer, changes: Value| {
        let mut all = claims("ann", "openid oprc:admin", 3_600);
        let members = all.as_object_mut().unwrap();
        members.extend(changes.as_object().unwrap().clone());
        members.retain(|_, value| !value.is_null());
        root.with_key(&issuer.sign(&all))
    };
    let whoami = |issuer, changes| rooms.through(&client(issuer, changes)).function("whoami");

    let of_staff = format!("{STAFF}#ann");
    let groups = vec!["a-group-with-a-long-name"; 800];
    for (issuer, changes, id) in [
        (&customers, json!({}), "ann"),
        (&staff, json!({ "iss": STAFF }), &of_staff),
        (&customers, json!({ "groups": groups }), "ann"),
        (
            &customers,
            json!({ "aud": null, "client_id": AUDIENCE }),
            "ann",
        ),
    ] {
        assert_eq!(
            whoami(issuer, changes).send().await.expect(200).json()[0],
            id
        );
    }

    let refused = whoami(&customers, json!({ "aud": "billing" })).send().await;
    refused.problem(Code::Unauthenticated);
    server.logged(&["billing", "--jwt-audience"]).await;
    for (issuer, changes) in [
        (&staff, json!({})),
        (&customers, json!({ "iss": STAFF })),
        (&customers, json!({ "sub": of_staff })),
        (&customers, json!({ "aud": null })),
        (
            &customers,
            json!({ "aud": "billing", "client_id": AUDIENCE }),
        ),
    ] {
        whoami(issuer, changes)
            .send()
            .await
            .problem(Code::Unauthenticated);
    }

    let keys = client(&customers, json!({})).get("/api/v1/keys");
    keys.send().await.problem(Code::Denied);
}

async fn cluster_refuses_another_first_issuer(kind: Kind) {
    let server = Server::prepare(kind);
    let _logs_on_panic = server.show_logs_on_panic();
    let issuer = JwtIssuer::new("a");
    let keys = server.scratch().join("keys");
    fs::write(&keys, key_set(&[&issuer]).to_string()).unwrap();
    let start = async |names: [&str; 2], more: &[&str]| {
        let issuers = format!("--jwt-issuer={}", names.join(","));
        let keys = format!("--jwt-jwks={0},{0}", keys.display());
        let audience = format!("--jwt-audience={AUDIENCE}");
        close(&server, &[&[&*issuers, &*keys, &*audience], more].concat()).await
    };
    let mut of_staff = claims("ann", "openid", 3_600);
    of_staff["iss"] = STAFF.into();
    let of_staff = issuer.sign(&of_staff);

    let root = start([ISSUER, STAFF], &[]).await;
    let manifest = "allow.functions = ['whoami']";
    let rooms = Class::deploy(&root, "Room", guests::private_room(), manifest).await;
    eventually("the issuer is recorded", || async {
        let log = root.get("/api/v1/audit").send().await.expect(200).json();
        log.to_string().contains("record-issuer").then_some(())
    })
    .await;
    let whoami = || {
        let client = server.http().with_key(&of_staff);
        rooms.through(&client).function("whoami").send()
    };

    server.stop().await;
    start([STAFF, ISSUER], &[]).await;
    eventually("the gateway logs the conflict", || async {
        let log = server.gateway_log() + &server.host_log();
        log.contains("--jwt-replaces-issuer").then_some(())
    })
    .await;
    let problem = whoami().await.problem(Code::Unavailable);
    assert!(problem["detail"].to_string().contains("first --jwt-issuer"));

    server.stop().await;
    start([STAFF, ISSUER], &["--jwt-replaces-issuer", ISSUER]).await;
    let id = eventually("the other issuer is recorded", || async {
        let reply = whoami().await;
        (reply.status == 200).then(|| reply.json()[0].clone())
    });
    assert_eq!(id.await, "ann");
}
