//! `oprc new`: the commands that it prints lead from an empty folder to a called method.

use std::fs;
use std::path::Path;

use oprc_tests::guests::Project;
use oprc_tests::{Cli, HttpOrigin, Kind, Server, run};

/// A fixed folder that is emptied for each run, so that Cargo's target folder does not gain a
/// project each time.
fn empty_folder() -> &'static Path {
    let folder = Path::new(concat!(env!("CARGO_TARGET_TMPDIR"), "/new-project"));
    if folder.exists() {
        fs::remove_dir_all(folder).unwrap();
    }
    fs::create_dir_all(folder).unwrap();
    folder
}

/// Lets the method `value` add the value `START` of the configuration.
fn add_configured_start(source: &Path) {
    let start = r#"oprc::config("START").map_or(0, |text| text.parse().unwrap())"#;
    let text = fs::read_to_string(source).unwrap();
    fs::write(
        source,
        text.replace("self.count\n", &format!("self.count + {start}\n")),
    )
    .unwrap();
}

/// Adds the method `share`, which appends a word to a list. It calls a function, which sends the
/// list to a URL.
fn add_method_with_request(project: &Path, origin: &str) {
    let insert_after = |file: &str, line: &str, addition: &str| {
        let text = fs::read_to_string(project.join(file)).unwrap();
        let text = text.replace(line, &format!("{line}\n{addition}"));
        fs::write(project.join(file), text).unwrap();
    };
    let methods = r#"
        pub fn share(&mut self, url: &str, word: String) -> Result<String, String> {
            self.words.push_front(word);
            let words = self.words.iter().cloned().collect();
            <Self as oprc::Class>::functions().post_all(url, words)
        }

        pub fn post_all(url: &str, words: Vec<String>) -> Result<String, String> {
            let request = oprc::http::Request::post(url).header("X-Key", "k").json(&words);
            Ok(request.send().map_err(|error| error.to_string())?.text())
        }"#;
    insert_after("src/lib.rs", "impl PageHits {", methods);
    let field = "words: oprc::FieldList<String>,";
    insert_after("src/lib.rs", "pub struct PageHits {", field);
    let manifest = fs::read_to_string(project.join("oprc.toml")).unwrap();
    let allowed = format!("{manifest}[class.allow]\nhttp = [{origin:?}]\n");
    fs::write(project.join("oprc.toml"), allowed).unwrap();
}

async fn check_method_with_request(server: &Server, project: &Path, origin: &HttpOrigin) {
    let server_url = server.url();
    let share = async |url: String, word: &str| {
        let arguments = serde_json::json!([url, word]).to_string();
        let call = ["invoke", "PageHits/alice", "share", &arguments];
        Cli::run(&call, project, &[("OPRC_SERVER", &server_url)], None).await
    };
    share(origin.url(), "b").await.ok();
    let echo = share(origin.url() + "/echo", "a").await.ok();
    assert!(echo.replace('\\', "").contains(r#"["a","b"]"#), "{echo}");
    assert_eq!(origin.received("/echo")[0].headers["x-key"], "k");
    let denied = share("http://127.0.0.1:1".to_owned(), "c").await.fails(1);
    assert!(denied.contains("[class.allow]"), "{denied}");
    let broken = share(origin.url() + "/breaks", "c").await.fails(1);
    assert!(broken.contains("request to http://"), "{broken}");
}

#[test]
#[ignore = "slow"]
fn new_project_tests_builds_and_deploys() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let origin = HttpOrigin::new().await;
        let folder = empty_folder();
        let output = Cli::run(&["new", "page-hits"], folder, &[], None)
            .await
            .ok();
        let place = folder.join("page-hits");
        let readme = fs::read_to_string(place.join("README.md")).unwrap();
        let steps = [
            "cargo test",
            "cargo build --target wasm32-wasip2 --release",
            "oprc deploy",
        ];
        for step in steps {
            assert!(
                output.contains(step) && readme.contains(step),
                "{step}: {output}"
            );
        }
        tokio::task::spawn_blocking({
            let place = place.clone();
            let origin = origin.url();
            move || {
                let project = Project::at(&place);
                let output = project.cargo(&["test"]);
                assert!(output.contains("test result: ok. 2 passed"), "{output}");
                assert!(
                    output.contains("count_is_kept_when_the_server_restarts ... ok"),
                    "{output}"
                );
                add_configured_start(&place.join("src/lib.rs"));
                add_method_with_request(&place, &origin);
                let output = project.cargo(&["build", "--target", "wasm32-wasip2", "--release"]);
                assert!(!output.contains("warning"), "{output}");
                // the build matches the lock file
                project.cargo(&[
                    "build",
                    "--target",
                    "wasm32-wasip2",
                    "--release",
                    "--locked",
                ]);
            }
        })
        .await
        .unwrap();
        let url = server.url();
        let server_url = [("OPRC_SERVER", url.as_str())];
        let at = |args: &'static [&'static str]| Cli::run(args, &place, &server_url, None);
        let deployed = at(&["deploy", "--no-build"]).await.ok();
        assert!(
            deployed.contains("deployed PageHits version 1"),
            "{deployed}"
        );
        let call = &["invoke", "PageHits/alice", "increment", "{\"by\": 5}"];
        assert_eq!(at(call).await.ok(), "5\n");
        assert_eq!(at(call).await.ok(), "10\n");
        assert_eq!(
            at(&["invoke", "PageHits/alice", "value"]).await.ok(),
            "10\n"
        );
        let most = &[
            "invoke",
            "PageHits/alice",
            "increment",
            "[18446744073709551615]",
        ];
        assert!(at(most).await.fails(1).contains("function-error"));
        assert_eq!(at(&["get", "PageHits/alice", "count"]).await.ok(), "10");
        assert!(
            at(&["class", "describe", "PageHits"])
                .await
                .ok()
                .contains("value(): uint64")
        );
        at(&["class", "config", "set", "PageHits", "START=100"])
            .await
            .ok();
        assert_eq!(
            at(&["invoke", "PageHits/alice", "value"]).await.ok(),
            "110\n"
        );
        check_method_with_request(&server, &place, &origin).await;
    });
}

#[test]
fn existing_files_are_not_overwritten() {
    run(async {
        let scratch = tempfile::tempdir().unwrap();
        let made = Cli::run(&["new", "a", "--output", "json"], scratch.path(), &[], None)
            .await
            .json();
        assert_eq!((&made["name"], &made["class"]), (&"a".into(), &"A".into()));
        let files = made["files"].as_array().unwrap();
        assert!(files.contains(&"src/lib.rs".into()), "{made}");
        let lib = scratch.path().join("a/src/lib.rs");
        fs::write(&lib, "mine").unwrap();
        fs::write(scratch.path().join("b"), "a file").unwrap();
        fs::create_dir(scratch.path().join("c")).unwrap();
        for name in ["a", "b", "c"] {
            let complaint = Cli::run(&["new", name], scratch.path(), &[], None)
                .await
                .fails(1);
            assert!(
                complaint.contains(name) && complaint.contains("nothing was changed"),
                "{complaint}"
            );
        }
        assert_eq!(fs::read_to_string(&lib).unwrap(), "mine");
        assert_eq!(
            fs::read_to_string(scratch.path().join("b")).unwrap(),
            "a file"
        );
        assert_eq!(fs::read_dir(scratch.path().join("c")).unwrap().count(), 0);
    });
}

#[test]
fn invalid_names_are_explained() {
    run(async {
        let scratch = tempfile::tempdir().unwrap();
        for (name, output) in [
            ("", "begins with a small letter"),
            ("My-Counter", "small letters"),
            ("../up", "small letters"),
            ("a_b", "single hyphens"),
            ("fn", "my-fn"),
            (&*"a".repeat(65), "64"),
        ] {
            let complaint = Cli::run(&["new", name], scratch.path(), &[], None)
                .await
                .fails(2);
            assert!(complaint.contains(output), "{name}: {complaint}");
        }
        Cli::run(&["new", "a", "--lang", "cobol"], scratch.path(), &[], None)
            .await
            .fails(2);
        assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
    });
}
