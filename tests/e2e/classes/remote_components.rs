//! `oprc deploy` with components from web servers and OCI registries: the command downloads and
//! checks them.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_tests::{
    Cli, FileServer, Http, HttpOrigin, Kind, ServedFile, Server, eventually, free_port, guests,
    run, unique,
};
use oprc_types::id::Digest;
use oprc_types::limits::COMPONENT_BYTES_MAX;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::classes::uploads::padded;

const REPOSITORY: &str = "/v2/acme/counter";
const IMAGE_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// Deploys a component as a new class, without the logins of this user.
async fn deploy(server: &Server, component: &str, flags: &[&str], env: &[(&str, &str)]) -> Cli {
    let class = unique("Remote");
    let args = [&["deploy", component, "--class", class.as_str()][..], flags].concat();
    let env = [&[("DOCKER_CONFIG", "absent")][..], env].concat();
    server.cli_with(&args, &env, None).await
}

fn digest(content: &[u8]) -> String {
    format!("sha256:{}", Digest::of(content))
}

fn image_manifest(config: &[u8], component: &[u8]) -> Bytes {
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": IMAGE_MANIFEST,
        "config": {
            "mediaType": "application/vnd.wasm.config.v0+json",
            "digest": digest(config),
            "size": config.len(),
        },
        "layers": [
            { "mediaType": "application/wasm", "digest": digest(component), "size": component.len() },
        ],
    });
    manifest.to_string().into()
}

/// Adds an image with the counter to a registry. Returns the digest of its manifest.
fn add_image(registry: &FileServer, tag: &str, file: impl Fn(Bytes) -> ServedFile) -> String {
    let component = guests::counter();
    let manifest = image_manifest(b"{}", &component);
    let manifest_digest = digest(&manifest);
    // a client learns here how to log in
    registry.put("/v2/", file(Bytes::new()));
    registry.put(
        format!("{REPOSITORY}/blobs/{}", digest(&component)),
        file(component),
    );
    registry.put(
        format!("{REPOSITORY}/manifests/{tag}"),
        file(manifest.clone()),
    );
    registry.put(
        format!("{REPOSITORY}/manifests/{manifest_digest}"),
        file(manifest),
    );
    manifest_digest
}

/// Makes files that need a user name and a password.
fn protected(user: &str, password: &str) -> impl Fn(Bytes) -> ServedFile + use<> {
    let authorization = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
    move |content| ServedFile::Protected {
        authorization: authorization.clone(),
        challenge: "Basic realm=\"tests\"".to_owned(),
        content,
    }
}

#[test]
fn file_of_a_web_server_is_deployed() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let web = FileServer::new().await;
        web.put(
            "/a/counter.wasm?v=1",
            ServedFile::Content(guests::counter()),
        );
        let url = format!("http://{}/a/counter.wasm?v=1", web.address());
        let pinned = format!("{url}@{}", digest(&guests::counter()));
        let deployed = deploy(&server, &url, &[], &[]).await;
        assert!(
            deployed.err.contains("hint: ") && deployed.err.contains(&pinned),
            "{deployed:?}"
        );
        assert!(deployed.ok().contains(&format!("from {pinned}")));
        let deployed = deploy(&server, &pinned, &[], &[]).await;
        assert!(
            !deployed.err.contains("hint"),
            "a pinned reference needs no hint"
        );
        assert!(deployed.ok().contains(&format!("from {pinned}")));

        let other = digest(b"other");
        let error = deploy(&server, &format!("{url}@{other}"), &[], &[])
            .await
            .fails(1);
        assert!(
            error.contains(&other) && error.contains(&digest(&guests::counter())),
            "{error}"
        );
        let error = deploy(
            &server,
            &format!("http://{}/absent.wasm", web.address()),
            &[],
            &[],
        )
        .await
        .fails(1);
        assert!(
            error.contains("absent.wasm") && error.contains("404"),
            "{error}"
        );
    });
}

#[test]
fn image_of_a_registry_is_deployed() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let registry = FileServer::new().await;
        let manifest = add_image(&registry, "1.2", ServedFile::Content);
        let image = format!("oci://{}/acme/counter", registry.address());
        let pinned = format!("{image}:1.2@{manifest}");
        let deployed = deploy(&server, &format!("{image}:1.2"), &[], &[]).await;
        assert!(deployed.err.contains(&pinned), "{deployed:?}");
        assert!(deployed.ok().contains(&format!("from {pinned}")));
        for reference in [&pinned, &format!("{image}@{manifest}")] {
            deploy(&server, reference, &[], &[]).await.ok();
        }
        // a manifest can have the same references
        let class = unique("Remote");
        let file = format!("{class}.toml");
        let text = format!("[class]\nname = \"{class}\"\ncomponent = \"{pinned}\"\n");
        std::fs::write(server.scratch().join(&file), text).unwrap();
        server.cli(&["deploy", "--manifest", &file]).await.ok();
        assert_eq!(
            server
                .cli(&["invoke", &format!("{class}/a"), "increment", "[5]"])
                .await
                .ok(),
            "5\n"
        );
    });
}

/// The registry sends other content than its manifest, or its manifest is another one than
/// expected.
#[test]
fn changed_image_is_rejected() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let registry = FileServer::new().await;
        let manifest = add_image(&registry, "1", ServedFile::Content);
        let image = format!("oci://{}/acme/counter", registry.address());
        let layer = digest(&guests::counter());
        registry.put(
            format!("{REPOSITORY}/blobs/{layer}"),
            ServedFile::Content(guests::prober()),
        );
        let error = deploy(&server, &format!("{image}:1"), &[], &[])
            .await
            .fails(1);
        assert!(
            error.contains(&layer) && error.contains(&digest(&guests::prober())),
            "{error}"
        );

        let other = image_manifest(b"{}", &guests::prober());
        registry.put(
            format!("{REPOSITORY}/manifests/{manifest}"),
            ServedFile::Content(other.clone()),
        );
        let error = deploy(&server, &format!("{image}@{manifest}"), &[], &[])
            .await
            .fails(1);
        assert!(
            error.contains(&manifest) && error.contains(&digest(&other)),
            "{error}"
        );

        let entry = json!({ "mediaType": IMAGE_MANIFEST, "digest": manifest, "size": 1 });
        let index = json!({ "schemaVersion": 2, "manifests": [entry] }).to_string();
        registry.put(
            format!("{REPOSITORY}/manifests/all"),
            ServedFile::Content(index.into()),
        );
        let error = deploy(&server, &format!("{image}:all"), &[], &[])
            .await
            .fails(1);
        assert!(
            error.contains("index") && error.contains(&manifest),
            "{error}"
        );
    });
}

#[test]
fn private_image_needs_a_login() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let registry = FileServer::new().await;
        let address = registry.address();
        let challenge = format!(
            "Bearer realm=\"http://{address}/token\",service=\"tests\",scope=\"repository:acme/counter:pull\""
        );
        add_image(&registry, "1", |content| ServedFile::Protected {
            authorization: "Bearer abc".to_owned(),
            challenge: challenge.clone(),
            content,
        });
        let token = json!({ "token": "abc" }).to_string();
        let token_path = "/token?scope=repository%3Aacme%2Fcounter%3Apull&service=tests";
        registry.put(token_path, protected("me", "secret")(token.into()));
        let image = format!("oci://{address}/acme/counter:1");

        let error = deploy(&server, &image, &[], &[]).await.fails(1);
        assert!(
            error.contains("docker login") && error.contains("OPRC_REGISTRY_PASSWORD"),
            "{error}"
        );
        let user = ("OPRC_REGISTRY_USER", "me");
        let host = ("OPRC_REGISTRY_HOST", address.as_str());
        let password = |text| ("OPRC_REGISTRY_PASSWORD", text);
        let error = deploy(&server, &image, &[], &[host, user, password("guess")])
            .await
            .fails(1);
        assert!(
            error.contains("docker login") && !error.contains("guess"),
            "{error}"
        );
        deploy(&server, &image, &[], &[host, user]).await.fails(2);
        deploy(&server, &image, &[], &[user, password("secret")])
            .await
            .fails(2);
        deploy(&server, &image, &[], &[host, user, password("secret")])
            .await
            .ok();

        let docker = tempfile::tempdir().unwrap();
        let login = json!({ "auths": { address: { "auth": STANDARD.encode("me:secret") } } });
        std::fs::write(docker.path().join("config.json"), login.to_string()).unwrap();
        deploy(
            &server,
            &image,
            &[],
            &[("DOCKER_CONFIG", docker.path().to_str().unwrap())],
        )
        .await
        .ok();
    });
}

/// Starts a token service that gives the access token `abc` for the refresh token `a+b`. Returns
/// its URL.
async fn token_service() -> String {
    const FORM: &str = "grant_type=refresh_token&refresh_token=a%2Bb&client_id=oprc&service=tests\
        &scope=repository%3Aacme%2Fcounter%3Apull";
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = Vec::new();
            // the scope ends a form, and an empty line ends a GET
            while !(request.ends_with(b"%3Apull")
                || request.starts_with(b"GET") && request.ends_with(b"\r\n\r\n"))
            {
                assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
            }
            let response = if request.ends_with(FORM.as_bytes()) {
                "HTTP/1.1 200 OK\r\n\r\n{\"access_token\":\"abc\"}"
            } else {
                "HTTP/1.1 401 Unauthorized\r\n\r\n"
            };
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    url
}

/// Deploys an image with this configuration of Docker, and with the shell script `helper` as the
/// credential helper `tests`.
async fn deploy_with_docker(
    server: &Server,
    registry: &FileServer,
    config: Value,
    helper: &str,
) -> Cli {
    let docker = tempfile::tempdir().unwrap();
    std::fs::write(docker.path().join("config.json"), config.to_string()).unwrap();
    let program = docker.path().join("docker-credential-tests");
    std::fs::write(&program, format!("#!/bin/sh\nread -r host\n{helper}\n")).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let folder = docker.path().to_str().unwrap();
    let path = format!("{folder}:{}", std::env::var("PATH").unwrap());
    let image = format!("oci://{}/acme/counter:1", registry.address());
    deploy(
        server,
        &image,
        &[],
        &[("DOCKER_CONFIG", folder), ("PATH", &path)],
    )
    .await
}

#[test]
fn identity_token_is_exchanged_for_an_access_token() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let registry = FileServer::new().await;
        let challenge = format!(
            "Bearer realm=\"{}\",service=\"tests\"",
            token_service().await
        );
        add_image(&registry, "1", |content| ServedFile::Protected {
            authorization: "Bearer abc".to_owned(),
            challenge: challenge.clone(),
            content,
        });
        let stored = |token: &str| {
            let login = json!({ "auth": STANDARD.encode("0000:"), "identitytoken": token });
            json!({ "auths": { registry.address(): login } })
        };

        deploy_with_docker(&server, &registry, stored("a+b"), "")
            .await
            .ok();
        let refused = deploy_with_docker(&server, &registry, stored("expired"), "").await;
        let error = refused.fails(1);
        assert!(
            error.contains("docker login") && !error.contains("expired"),
            "{error}"
        );

        let helper = r#"echo '{"Username":"<token>","Secret":"a+b"}'"#;
        let config = json!({ "credsStore": "tests" });
        deploy_with_docker(&server, &registry, config, helper)
            .await
            .ok();
    });
}

#[test]
fn credential_helper_gives_the_login_and_its_failure_leaves_public_images() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let private = FileServer::new().await;
        add_image(&private, "1", protected("me", "secret"));
        let address = private.address();
        let helper =
            format!(r#"[ "$host" = {address} ] && echo '{{"Username":"me","Secret":"secret"}}'"#);
        let config = json!({ "credHelpers": { address: "tests" } });
        deploy_with_docker(&server, &private, config, &helper)
            .await
            .ok();

        let public = FileServer::new().await;
        add_image(&public, "1", ServedFile::Content);
        for (store, helper, warns) in [
            (
                "tests",
                "echo credentials not found in native keychain; exit 1",
                false,
            ),
            ("tests", "echo the keychain is locked; exit 1", true),
            ("not-installed", "", true),
        ] {
            let config = json!({ "credsStore": store });
            let deployed = deploy_with_docker(&server, &public, config, helper).await;
            assert_eq!(
                deployed.err.contains("without Docker's login"),
                warns,
                "{deployed:?}"
            );
            deployed.ok();
        }
    });
}

#[test]
fn password_is_not_sent_to_another_server() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let registry = FileServer::new().await;
        add_image(&registry, "1", protected("me", "secret"));
        let blob = format!("{REPOSITORY}/blobs/{}", digest(&guests::counter()));
        let storage = ServedFile::Content(guests::counter());
        registry.put("/same", storage.clone());
        registry.put("/other", storage);
        let host = registry.address();
        let login = [
            ("OPRC_REGISTRY_HOST", host.as_str()),
            ("OPRC_REGISTRY_USER", "me"),
            ("OPRC_REGISTRY_PASSWORD", "secret"),
        ];
        let image = format!("oci://{host}/acme/counter:1");

        // a manifest can name any registry, and that one can ask for a login
        let other = FileServer::new().await;
        add_image(&other, "1", protected("me", "secret"));
        deploy(
            &server,
            &format!("oci://{}/acme/counter:1", other.address()),
            &[],
            &login,
        )
        .await
        .fails(1);
        assert_eq!(
            other.authorizations(&format!("{REPOSITORY}/manifests/1")),
            [None::<String>]
        );

        registry.put(&blob, ServedFile::Redirect("/same".to_owned()));
        deploy(&server, &image, &[], &login).await.ok();
        let expected = format!("Basic {}", STANDARD.encode("me:secret"));
        assert_eq!(registry.authorizations("/same"), [Some(expected)]);
        // another name is another server
        registry.put(
            &blob,
            ServedFile::Redirect(format!("http://localhost:{}/other", registry.port())),
        );
        deploy(&server, &image, &[], &login).await.ok();
        assert_eq!(registry.authorizations("/other"), [None::<String>]);
    });
}

#[test]
fn redirects_are_limited() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let web = FileServer::new().await;
        web.put("/counter.wasm", ServedFile::Content(guests::counter()));
        web.put("/latest", ServedFile::Redirect("/counter.wasm".to_owned()));
        web.put("/loop", ServedFile::Redirect("/loop".to_owned()));
        let url = |path: &str| format!("http://{}/{path}", web.address());
        deploy(&server, &url("latest"), &[], &[]).await.ok();
        let error = deploy(&server, &url("loop"), &[], &[]).await.fails(1);
        assert!(error.contains("too many redirects"), "{error}");
    });
}

/// The address 0.0.0.0 leads to this machine, but the command cannot know that.
#[test]
fn http_to_other_machines_needs_a_flag() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let web = FileServer::new().await;
        add_image(&web, "1", ServedFile::Content);
        web.put("/counter.wasm", ServedFile::Content(guests::counter()));
        let url = format!("http://0.0.0.0:{}/counter.wasm", web.port());
        web.put("/redirect", ServedFile::Redirect(url.clone()));
        let redirect = format!("http://{}/redirect", web.address());
        for url in [&url, &redirect] {
            let error = deploy(&server, url, &[], &[]).await.fails(1);
            assert!(error.contains("--plain-http"), "{error}");
            deploy(&server, url, &["--plain-http"], &[]).await.ok();
        }
        // without the flag, the registry is addressed over HTTPS, which it does not understand
        let image = format!("oci://0.0.0.0:{}/acme/counter:1", web.port());
        deploy(&server, &image, &[], &[]).await.fails(1);
        deploy(&server, &image, &["--plain-http"], &[]).await.ok();
    });
}

#[test]
fn size_of_a_download_is_limited() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let web = FileServer::new().await;
        web.put(
            "/largest.wasm",
            ServedFile::Content(padded(COMPONENT_BYTES_MAX)),
        );
        deploy(
            &server,
            &format!("http://{}/largest.wasm", web.address()),
            &[],
            &[],
        )
        .await
        .ok();
        let origin = HttpOrigin::new().await;
        for kind in ["announced", "chunked"] {
            let url = format!("{}/{kind}/{}", origin.url(), COMPONENT_BYTES_MAX + 1);
            let error = deploy(&server, &url, &[], &[]).await.fails(1);
            assert!(
                error.contains(&format!("more than {COMPONENT_BYTES_MAX} bytes")),
                "{error}"
            );
        }
    });
}

#[test]
fn size_of_the_component_of_an_image_is_limited() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let registry = FileServer::new().await;
        add_image(&registry, "1", ServedFile::Content);
        let origin = HttpOrigin::new().await;
        registry.put(
            format!("{REPOSITORY}/blobs/{}", digest(&guests::counter())),
            ServedFile::Redirect(format!(
                "{}/chunked/{}",
                origin.url(),
                COMPONENT_BYTES_MAX + 1
            )),
        );
        let image = format!("oci://{}/acme/counter:1", registry.address());
        let error = deploy(&server, &image, &[], &[]).await.fails(1);
        assert!(
            error.contains(&format!("more than {COMPONENT_BYTES_MAX} bytes")),
            "{error}"
        );
    });
}

#[test]
fn invalid_references_are_wrong_usage() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        for component in [
            "ftp://example.com/a.wasm",
            "oci://example.com/a",
            "https://me:secret@example.com/a.wasm",
        ] {
            let error = deploy(&server, component, &[], &[]).await.fails(2);
            assert!(!error.contains("secret"), "{error}");
        }
    });
}

/// Uploads a blob as the OCI Distribution Specification describes it under "POST then PUT".
async fn push_blob(http: &Http, content: Bytes) {
    let session = http
        .post(format!("{REPOSITORY}/blobs/uploads/"))
        .send()
        .await
        .expect(202);
    let location = session.headers["location"].to_str().unwrap();
    let path = location
        .strip_prefix(&format!("http://{}", http.address()))
        .unwrap_or(location);
    let separator = if path.contains('?') { '&' } else { '?' };
    let path = format!("{path}{separator}digest={}", digest(&content));
    http.put(path).octets(content).send().await.expect(201);
}

/// Starts the registry of Debian's package `docker-registry`.
fn start_docker_registry(dir: &Path, port: u16) -> tokio::process::Child {
    let config = dir.join("config.yml");
    let text = format!(
        "version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {}\nhttp:\n  addr: 127.0.0.1:{port}\n",
        dir.display()
    );
    std::fs::write(&config, text).unwrap();
    let mut command = tokio::process::Command::new("docker-registry");
    let child = command.arg("serve").arg(config).kill_on_drop(true).spawn();
    child.expect("docker-registry is installed")
}

#[test]
#[ignore = "manual: needs Debian's package docker-registry"]
fn image_of_docker_registry_is_deployed() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let dir = tempfile::tempdir().unwrap();
        let port = free_port();
        let _registry = start_docker_registry(dir.path(), port);
        let http = Http::to(port);
        eventually("the registry answers", || async {
            http.get("/v2/")
                .try_send()
                .await
                .ok()
                .filter(|reply| reply.status == 200)
        })
        .await;
        let config = Bytes::from_static(b"{}");
        let manifest = image_manifest(&config, &guests::counter());
        push_blob(&http, config).await;
        push_blob(&http, guests::counter()).await;
        let tag = http.put(format!("{REPOSITORY}/manifests/1.2"));
        tag.body(IMAGE_MANIFEST, manifest.clone())
            .send()
            .await
            .expect(201);
        let image = format!("oci://127.0.0.1:{port}/acme/counter");
        let deployed = deploy(&server, &format!("{image}:1.2"), &[], &[])
            .await
            .ok();
        assert!(deployed.contains(&digest(&manifest)), "{deployed}");
        deploy(&server, &format!("{image}@{}", digest(&manifest)), &[], &[])
            .await
            .ok();
    });
}
