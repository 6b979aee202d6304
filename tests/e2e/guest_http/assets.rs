//! The static files of a class: deployed with its project, and served before its handler.

use std::fs;
use std::io::read_to_string;
use std::path::PathBuf;
use std::process::Command;

use flate2::read::GzDecoder;
use oprc_tests::{
    Call, Class, Cli, Kind, Server, WebPage, both, copy, embedded, free_port, guests, require,
    root, run, tool_dir, unique,
};
use oprc_types::error::Code;
use oprc_types::limits::MIB;
use oprc_types::manifest::Manifest;

use super::incoming::at;
use crate::access::authorization::{close, closed};

both!(file_is_not_bound_by_the_limits_of_a_call);
embedded!(
    files_have_media_types_and_entity_tags,
    handler_comes_after_the_files_and_before_the_fallback,
    page_is_found_without_its_extension_and_text_is_compressed,
    hashed_files_are_cached_and_outlast_their_version,
    canary_only_adds_files_until_its_promotion,
    deployment_without_its_files_is_refused
);

const FALLBACK: &str = "http.fallback = 'index.html'";

/// A project with one class, whose assets are in `dist`.
struct Project<'a> {
    server: &'a Server,
    class: Class,
    dir: PathBuf,
}

impl<'a> Project<'a> {
    /// `settings` are further lines of the table `[class]`.
    fn new(server: &'a Server, component: &[u8], settings: &str) -> Self {
        let name = unique("Shop");
        let manifest = format!(
            "[class]\nname = '{name}'\ncomponent = 'c.wasm'\nhttp.assets = 'dist'\n{settings}"
        );
        let project = Self {
            server,
            dir: server.scratch().join(&name),
            class: Class {
                http: server.http(),
                name,
            },
        };
        project.write("oprc.toml", manifest);
        project.write("c.wasm", component);
        project.write("dist/index.html", "home");
        project
    }

    fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        let file = self.dir.join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, content).unwrap();
    }

    async fn deploy(&self, flags: &[&str]) -> Cli {
        let url = self.server.url();
        let args = [&["deploy", "--server", url.as_str()], flags].concat();
        Cli::run(&args, &self.dir, &[], None).await
    }

    /// Deploys to a server with authentication.
    async fn deploy_as_root(&self) {
        let key = self.server.scratch().join("root");
        self.deploy(&["--key-file", key.to_str().unwrap()])
            .await
            .ok();
    }

    fn call(&self, method: &str, path: &str) -> Call {
        self.class.http.call(method, at(&self.class, path))
    }

    fn get(&self, path: &str) -> Call {
        self.call("GET", path)
    }

    /// A request as a browser sends it for a link.
    fn navigate(&self, path: &str) -> Call {
        self.get(path).header("accept", "text/html,*/*;q=0.8")
    }
}

async fn files_have_media_types_and_entity_tags(server: Server) {
    let files = [
        ("docs/index.html", "/docs/", "text/html; charset=utf-8"),
        ("a.js", "/a.js?v=/", "text/javascript; charset=utf-8"),
        ("ä b.svg", "/%C3%A4%20b.svg", "image/svg+xml"),
        ("a.wasm", "/a.wasm", "application/wasm"),
        (
            ".well-known/a",
            "/.well-known/a",
            "application/octet-stream",
        ),
    ];
    let project = Project::new(&server, &guests::counter(), FALLBACK);
    for (file, ..) in files {
        project.write(&format!("dist/{file}"), file);
    }
    project.write("dist/.env", "secret");
    project.deploy(&[]).await.ok();

    for (file, path, media_type) in files {
        let reply = project.get(path).send().await.expect(200);
        assert_eq!(reply.body, file);
        assert_eq!(reply.header("content-type"), Some(media_type));
        assert_eq!(reply.header("cache-control"), Some("no-cache"));

        let tag = reply.header("etag").unwrap();
        let again = project.get(path).header("if-none-match", tag);
        assert_eq!(again.send().await.expect(304).headers["etag"], tag);
        let head = project.call("HEAD", path).send().await.expect(200);
        assert_eq!(head.headers["content-length"], file.len().to_string());
    }

    let folder = project.get("/docs?a=b").send().await.expect(307);
    assert_eq!(folder.header("location"), Some("./docs/?a=b"));
    assert_eq!(project.navigate("/orders/7").send().await.body, "home");
    for path in ["/.env", "/missing.js", "/oprc.toml", "/%FF"] {
        project.get(path).send().await.problem(Code::NotFound);
    }
}

async fn file_is_not_bound_by_the_limits_of_a_call(server: Server) {
    let project = Project::new(&server, &guests::counter(), "limits.payload_kib = 1");
    let content: Vec<u8> = (0..=250).cycle().take(3 * MIB + 7).collect();
    project.write("dist/film.mp4", &content);
    project.deploy(&[]).await.ok();

    let whole = project.get("/film.mp4").send().await.expect(200);
    assert_eq!(whole.headers["content-length"], content.len().to_string());
    assert!(whole.body == content);

    let request = project.get("/film.mp4").header("range", "bytes=5-2500000");
    let part = request.send().await.expect(206);
    assert_eq!(part.headers["content-range"], "bytes 5-2500000/3145735");
    assert!(part.body == content[5..=2_500_000]);
}

async fn handler_comes_after_the_files_and_before_the_fallback(server: Server) {
    let project = Project::new(&server, &guests::web(), FALLBACK);
    project.write("dist/echo", "file");
    project.deploy(&[]).await.ok();

    let form = project.call("POST", "/a").header("accept", "text/html");
    for (request, status, body) in [
        (project.get("/"), 200, "home"),
        (project.get("/echo"), 200, "file"),
        (project.call("POST", "/echo").octets("sent"), 200, "sent"),
        (project.navigate("/plain"), 200, "x"),
        (project.navigate("/status/403"), 403, ""),
        (project.navigate("/users/a.b"), 200, "home"),
        (project.get("/a.js"), 404, "nothing at /a.js"),
        (form, 404, "nothing at /a"),
    ] {
        assert_eq!(request.send().await.expect(status).body, body);
    }
}

async fn page_is_found_without_its_extension_and_text_is_compressed(server: Server) {
    let project = Project::new(&server, &guests::counter(), FALLBACK);
    let text = "<p>about us</p>".repeat(1_000);
    project.write("dist/about.html", &text);
    project.deploy(&[]).await.ok();

    let plain = project.navigate("/about").send().await.expect(200);
    assert_eq!(plain.body, text);
    let request = project.get("/about").header("accept-encoding", "br, gzip");
    let small = request.send().await.expect(200);
    assert_eq!(small.header("content-encoding"), Some("gzip"));
    assert_eq!(small.header("vary"), Some("accept-encoding"));
    assert_ne!(small.header("etag"), plain.header("etag"));
    assert_eq!(read_to_string(GzDecoder::new(&*small.body)).unwrap(), text);

    let request = project.get("/about").header("accept-encoding", "gzip;q=0");
    assert_eq!(request.send().await.body, text);
}

async fn hashed_files_are_cached_and_outlast_their_version(server: Server) {
    let project = Project::new(&server, &guests::counter(), "");
    project.write("dist/assets/index-Cx1A_b3c.js", "old");
    project.write("dist/prices.json", "old");
    project.deploy(&[]).await.ok();

    fs::remove_dir_all(project.dir.join("dist")).unwrap();
    project.write("dist/assets/index-B-x9Qk2a.js", "new");
    project.deploy(&[]).await.ok();
    for (name, content) in [("index-Cx1A_b3c.js", "old"), ("index-B-x9Qk2a.js", "new")] {
        let reply = project.get(&format!("/assets/{name}")).send().await;
        assert!(reply.header("cache-control").unwrap().contains("immutable"));
        assert_eq!(reply.body, content);
    }
    project.get("/prices.json").send().await.expect(404);
}

async fn canary_only_adds_files_until_its_promotion(server: Server) {
    let project = Project::new(&server, &guests::counter(), "");
    project.write("dist/old.js", "");
    project.deploy(&[]).await.ok();

    fs::remove_file(project.dir.join("dist/old.js")).unwrap();
    project.write("dist/new.js", "");
    project.write("dist/index.html", "new");
    project.deploy(&["--canary", "50"]).await.ok();
    for _ in 0..20 {
        assert_eq!(project.navigate("/").send().await.body, "home");
        project.get("/old.js").send().await.expect(200);
        project.get("/new.js").send().await.expect(200);
    }

    project.class.promote().await.ok();
    assert_eq!(project.navigate("/").send().await.body, "new");
    project.get("/old.js").send().await.expect(404);
}

async fn deployment_without_its_files_is_refused(server: Server) {
    let wrong_fallback = "http.fallback = 'dist/index.html'";
    let project = Project::new(&server, &guests::counter(), wrong_fallback);
    let refused = project.deploy(&[]).await;
    assert!(refused.err.contains("not a file in dist"), "{refused:#?}");

    for (manifest, remedy) in [
        ("[class.http]\nassets = 'dist'", "`oprc deploy`"),
        ("[class.http]\npublic = ['/*']", "add a handler"),
    ] {
        let upload = project.class.upload(guests::counter(), Some(manifest));
        let problem = upload.send().await.problem(Code::Invalid);
        assert!(problem.to_string().contains(remedy), "{problem}");
    }

    let problem = Manifest::parse(&format!("[class]\n{FALLBACK}"));
    assert!(problem.unwrap_err().detail.contains("set http.assets"));
}

#[test]
fn changed_files_are_a_version_that_rolls_back_after_a_restart() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let project = Project::new(&server, &guests::counter(), "");
        project.deploy(&[]).await.ok();
        assert!(project.deploy(&[]).await.ok().contains("unchanged"));
        let first = project.get("/").send().await;
        let tag = first.header("etag").unwrap();

        project.write("dist/index.html", "next");
        project.deploy(&[]).await.ok();
        let revalidate = || project.get("/").header("if-none-match", tag).send();
        assert_eq!(revalidate().await.expect(200).body, "next");

        server.stop().await;
        server.launch().await;
        project.class.roll_back(None).await.ok();
        revalidate().await.expect(304);
        assert_eq!(project.get("/").send().await.body, "home");
    });
}

#[test]
fn only_files_with_a_public_path_need_no_token() {
    run(async {
        let (server, admin) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let settings = format!("http.public = ['/open/*']\n{FALLBACK}");
        let project = Project::new(&server, &guests::counter(), &settings);
        project.write("dist/open/large", vec![0; 2 * MIB]);
        project.deploy_as_root().await;

        assert_eq!(project.get("/open/large").send().await.body.len(), 2 * MIB);
        for path in ["/", "/index.html"] {
            project.get(path).send().await.expect(401);
        }
        let escape = project.get("/open/..%2Findex.html");
        escape.send().await.problem(Code::Invalid);
        assert_eq!(admin.get(at(&project.class, "/")).send().await.body, "home");

        project.navigate("/open/missing").send().await.expect(404);
        let settings = format!("http.public = ['/', '/open/*']\n{FALLBACK}");
        let opened = Project::new(&server, &guests::counter(), &settings);
        opened.deploy_as_root().await;
        assert_eq!(opened.navigate("/open/missing").send().await.body, "home");
    });
}

#[test]
#[ignore = "needs Chromium and Vite"]
fn browser_loads_a_vite_page_from_a_server_with_authentication() {
    let vite = tool_dir("vite").map(|dir| dir.join("node_modules/.bin/vite"));
    let vite = require("Vite", vite.filter(|program| program.is_file()));
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        let settings = format!("http.public = ['/*']\n{FALLBACK}");
        let project = Project::new(&server, &guests::web(), &settings);
        copy(&root().join("tests/pages/vite"), &project.dir).unwrap();
        let built = Command::new(&vite)
            .arg("build")
            .current_dir(&project.dir)
            .output()
            .unwrap();
        assert!(built.status.success(), "{built:?}");

        let port = free_port();
        let site = format!("{}=:{port}", project.class.name);
        close(&server, &["--site", &site]).await;
        project.deploy_as_root().await;

        let mut page = WebPage::open(&format!("http://127.0.0.1:{port}/orders/7")).await;
        page.see("h1", "Page /orders/7").await;
        page.see("p", "Grüße from the handler").await;
        let colour = page.evaluate("getComputedStyle(document.querySelector('h1')).color");
        assert_eq!(colour, "rgb(0, 128, 128)");
        let missing = page.evaluate("fetch('/assets/missing.js').then((it) => it.status)");
        assert_eq!(missing, 404);
    });
}
