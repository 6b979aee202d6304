//! `oprc dev`: each change of a project is built and deployed, the objects keep their state, and
//! nothing runs afterwards.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use oprc_tests::{
    Cli, Http, Kind, Process, Resources, STOP_PATIENCE, Server, eventually, free_port, guests, run,
    unique,
};
use tempfile::TempDir;

const BUILD: &str = "mkdir -p target && cp prober.bin target/prober.wasm\n";

/// A project whose source is a component, and whose build copies it.
struct Project {
    dir: TempDir,
    server: String,
}

impl Project {
    fn new(server: String, manifest: &str) -> Self {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let project = Self { dir, server };
        fs::create_dir(project.path("project")).unwrap();
        project.write("oprc.toml", manifest);
        project.write("prober.bin", guests::prober_generation(1));
        project.write("build.sh", BUILD);
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path("project").join(name), content).unwrap();
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    async fn cli(&self, args: &[&str], input: Option<&Path>) -> Cli {
        Cli::run(
            args,
            self.dir.path(),
            &[("OPRC_SERVER", self.server.as_str())],
            input,
        )
        .await
    }

    /// Waits until the code with this number is deployed.
    async fn runs_generation(&self, number: u32) {
        let expected = format!("\"{}\"\n", guests::generation(number));
        eventually(&format!("generation {number} is deployed"), || async {
            let generation = self.cli(&["invoke", "Prober/a", "generation"], None).await;
            (generation.out == expected).then_some(())
        })
        .await;
    }

    async fn prints(&self, text: &str) {
        eventually(text, || async { self.log().contains(text).then_some(()) }).await;
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("---- output of oprc dev ----\n{}\n----", self.log());
        }
    }
}

#[test]
fn changes_are_deployed_and_the_state_is_kept() {
    run(async {
        let port = free_port();
        let manifest = "[class]\nname = \"Prober\"\ncomponent = \"target/prober.wasm\"\nbuild = \"sh build.sh\"\n\
                        messages.attempts = 1\ngrid = \"acme\"\n";
        let project = Project::new(format!("http://127.0.0.1:{port}"), manifest);
        let folder = project.path("project").to_str().unwrap().to_owned();
        let args = ["dev", &folder, "--server", &project.server].map(str::to_owned);
        let mut dev = Process::spawn("dev", &args, &project.path("log"));
        project.runs_generation(1).await;
        assert_eq!(
            project
                .cli(&["invoke", "Prober/a", "add", "[5]"], None)
                .await
                .ok(),
            "5\n"
        );

        project.write("prober.bin", guests::prober_generation(2));
        project.runs_generation(2).await;
        assert_eq!(
            project
                .cli(&["invoke", "Prober/a", "value"], None)
                .await
                .ok(),
            "5\n"
        );
        eventually("the output of a method is shown", || async {
            project
                .cli(&["invoke", "Prober/a", "say", "[\"hello\", \"\"]"], None)
                .await
                .ok();
            project.log().contains("a.say stdout: hello").then_some(())
        })
        .await;

        project
            .cli(&["invoke", "Prober/b", "explode", "--async"], None)
            .await
            .ok();
        project
            .prints("b.explode host: panic: the prober exploded (")
            .await;

        project.write("build.sh", "echo 'a semicolon is missing' >&2\nexit 3\n");
        project.prints("a semicolon is missing").await;
        project.prints("the build failed: exit status: 3").await;
        project.runs_generation(2).await;

        project.write("build.sh", "sleep 600 &\necho $! > target/pid\nwait\n");
        let pid_file = project.path("project/target/pid");
        let build: u32 = eventually("a build runs", || async {
            fs::read_to_string(&pid_file).ok()?.trim().parse().ok()
        })
        .await;
        dev.terminate();
        let status = dev.ended(STOP_PATIENCE).await;
        assert_eq!(status.code(), Some(0), "{status}");
        eventually("the build has ended", || async {
            Resources::of(build).is_none().then_some(())
        })
        .await;
        assert!(
            TcpStream::connect(("127.0.0.1", port)).is_err(),
            "the server has ended"
        );

        // the next session finds the data of this one
        project.write("build.sh", BUILD);
        let input = project.path("input");
        fs::write(
            &input,
            "a.value\na.add [1]\na.refuse [\"closed\", 1]\n:as ann\na.add [10]\n:as\na.add [1]\n:exit\n:quit\n",
        )
        .unwrap();
        let session = project.cli(&["dev", "project"], Some(&input)).await;
        assert!(
            session.err.contains("closed") && session.err.contains(":quit"),
            "{session:#?}"
        );
        assert!(
            session.err.contains("dev.NAME") && session.err.contains("(denied)"),
            "{session:#?}"
        );
        let out = session.ok();
        assert!(out.contains("\n5\n6\n") && out.contains("\n7\n"), "{out}");
        assert!(
            TcpStream::connect(("127.0.0.1", port)).is_err(),
            "the server has ended"
        );
    });
}

#[test]
fn page_without_a_token_is_a_visitor() {
    run(async {
        let port = free_port();
        let manifest =
            "[class]\nname = 'Room'\ncomponent = 'room.bin'\nallow.methods = ['notes']\n";
        let project = Project::new(format!("http://127.0.0.1:{port}"), manifest);
        project.write("room.bin", guests::private_room());
        let folder = project.path("project").to_str().unwrap().to_owned();
        let args = ["dev", &folder, "--server", &project.server].map(str::to_owned);
        let _dev = Process::spawn("dev", &args, &project.path("log"));
        project.prints("version 1").await;

        let operator = Http::to(port);
        let call = |http: &Http| http.post("/api/v1/classes/Room/objects/a/invoke/notes");
        let from_page = |http: &Http| call(http).header("origin", &project.server).send();
        call(&operator).send().await.expect(200);
        from_page(&operator.with_key("dev.ann")).await.expect(403);

        let refusal = from_page(&operator).await.expect(401).json();
        assert!(refusal["hint"].to_string().contains("dev.ann"), "{refusal}");
        let from_console = call(&operator).header("origin", &project.server);
        from_console
            .header("oprc-console", 1)
            .send()
            .await
            .expect(200);
    });
}

#[test]
fn write_in_a_read_only_method_is_logged_with_its_field_and_remedy() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = unique("Dev");
        let manifest =
            format!("[class]\nname = '{class}'\ncomponent = 'prober.bin'\nreadonly = ['add']\n");
        let project = Project::new(server.url(), &manifest);
        let input = project.path("input");
        fs::write(&input, "a.add [1]\n:quit\n").unwrap();
        let session = project
            .cli(&["dev", "project", "--any-server"], Some(&input))
            .await;

        for text in [session.err, server.cli(&["logs", &class]).await.out] {
            assert!(text.contains("set(n) in a read-only method"), "{text}");
            assert!(text.contains("@readonly"), "{text}");
        }
    });
}

#[test]
fn running_server_and_prebuilt_component_are_used() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = unique("Dev");
        let manifest = format!("[class]\nname = \"{class}\"\ncomponent = \"prober.bin\"\n");
        let project = Project::new(server.url(), &manifest);
        let input = project.path("input");
        fs::write(&input, "\u{feff}generation\r\n:quit\r\n").unwrap();
        project.write(".env", "KEY=hidden");
        let session = project
            .cli(&["dev", "project", "--any-server"], Some(&input))
            .await;
        let warning = "warning: .env is not loaded";
        assert!(session.err.contains(warning), "{session:#?}");
        let config = server.cli(&["class", "config", "ls", &class]).await.ok();
        assert!(!config.contains("KEY"), "{config}");
        assert!(!session.err.contains("started a server"), "{session:#?}");
        let generation = format!("\n\"{}\"\n", guests::generation(1));
        assert!(session.ok().ends_with(&generation));
        server.cli(&["rm", &class, "--purge"]).await.ok();
    });
}

#[test]
fn server_is_changed_only_if_oprc_dev_has_started_it() {
    run(async {
        let production = Server::shared(Kind::Embedded).await;
        let class = unique("Dev");
        let manifest = format!("[class]\nname = '{class}'\ncomponent = 'prober.bin'\n");
        let project = Project::new(production.url(), &manifest);
        let input = project.path("input");
        fs::write(&input, ":quit\n").unwrap();
        let refusal = project
            .cli(&["dev", "project"], Some(&input))
            .await
            .fails(1);
        assert!(refusal.contains("not a development server"), "{refusal}");
        production
            .cli(&["class", "describe", &class])
            .await
            .fails(1);

        let manifest = "[class]\nname = 'Prober'\ncomponent = 'prober.bin'";
        let first = Project::new(format!("http://127.0.0.1:{}", free_port()), manifest);
        let folder = first.path("project").to_str().unwrap().to_owned();
        let args = ["dev", &folder, "--server", &first.server].map(str::to_owned);
        // A host with this setting would wait for the other cluster.
        let endpoint = format!("tcp/127.0.0.1:{}", free_port());
        let join = [("OPRC_JOIN", endpoint.as_str())];
        let _dev = Process::spawn_with(&join, "dev", &args, &first.path("log"));
        first.runs_generation(1).await;
        let second = ["dev", "project", "--server", &first.server];
        let printed = project.cli(&second, Some(&input)).await.ok();
        assert!(printed.contains(&format!("deployed {class}")), "{printed}");
    });
}

#[test]
fn assets_are_deployed_after_a_build_and_after_a_change_by_another_tool() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = unique("Dev");
        let manifest = format!(
            "[class]\nname = '{class}'\ncomponent = 'prober.bin'\nhttp.assets = 'dist'\n\
             build = 'mkdir -p dist && cp page dist/page'\n"
        );
        let project = Project::new(server.url(), &manifest);
        project.write(".gitignore", "dist");
        project.write("page", "first");
        let folder = project.path("project").to_str().unwrap().to_owned();
        let args = ["dev", &folder, "--server", &project.server, "--any-server"].map(str::to_owned);
        let _dev = Process::spawn("dev", &args, &project.path("log"));
        project.prints("version 1").await;

        for (file, path) in [("page", "page"), ("dist/a.wasm", "a.wasm")] {
            project.write(file, "second");
            let url = format!("/api/v1/classes/{class}/http/{path}");
            eventually("the changed file is served", || async {
                (server.http().get(&url).send().await.body == "second").then_some(())
            })
            .await;
        }
        assert!(!project.log().contains("dist/page has changed"));
    });
}

/// A manifest with two classes of one component. The second has one read-only method.
fn two_classes(first: &str, second: &str, readonly: &str) -> String {
    format!(
        "[[class]]\nname = '{first}'\ncomponent = 'prober.bin'\nbuild = 'echo $OPRC_DEV >> .builds'\n\
         [[class]]\nname = '{second}'\nreadonly = ['{readonly}']\n"
    )
}

#[test]
fn several_classes_are_built_once_and_called_from_the_prompt() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let first = unique("Order");
        let second = unique("Stock");
        let project = Project::new(server.url(), &two_classes(&first, &second, "value"));
        let input = project.path("input");
        fs::write(&input, format!("a.add [1]\n{second}/a.add [5]\n:quit\n")).unwrap();
        project
            .cli(&["dev", "project", "--any-server"], Some(&input))
            .await
            .ok();
        assert_eq!(
            fs::read_to_string(project.path("project/.builds")).unwrap(),
            "1\n"
        );
        for (class, value) in [(first, "1\n"), (second, "5\n")] {
            assert_eq!(
                server
                    .cli(&["invoke", &format!("{class}/a"), "value"])
                    .await
                    .ok(),
                value
            );
            server.cli(&["rm", &class, "--purge"]).await.ok();
        }
    });
}

#[test]
fn deploy_checks_all_classes_before_it_changes_one() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let first = unique("Order");
        let second = unique("Stock");
        let project = Project::new(server.url(), &two_classes(&first, &second, "absent"));
        let deploy = ["deploy", "--manifest", "project/oprc.toml"];
        assert!(project.cli(&deploy, None).await.fails(1).contains("absent"));
        server.cli(&["class", "describe", &first]).await.fails(1);

        let only_first = [&deploy[..], &["--class", &first]].concat();
        project.cli(&only_first, None).await.ok();
        project.write("oprc.toml", two_classes(&first, &second, "value"));
        let printed = project.cli(&deploy, None).await.ok();
        for (result, class) in [("unchanged:", first), ("deployed", second)] {
            assert!(
                printed.contains(&format!("{result} {class} version 1")),
                "{printed}"
            );
            server.cli(&["rm", &class, "--purge"]).await.ok();
        }
    });
}

#[test]
fn class_with_an_http_table_gets_a_site() {
    run(async {
        let port = free_port();
        let manifest =
            "[class]\nname = \"MyShop\"\ncomponent = \"web.wasm\"\nhttp.public = ['/plain']";
        let project = Project::new(format!("http://127.0.0.1:{port}"), manifest);
        project.write("web.wasm", guests::web());
        let folder = project.path("project").to_str().unwrap().to_owned();
        let args = ["dev", &folder, "--server", &project.server].map(str::to_owned);
        let _dev = Process::spawn("dev", &args, &project.path("log"));

        let host = format!("myshop.localhost:{port}");
        project.prints(&format!("http://{host}")).await;
        let http = Http::to(port);
        http.get("/plain").host(&host).send().await.expect(200);
        http.get("/echo").host(&host).send().await.expect(401);
        let api = http.get("/api/v1/classes").host("removed.localhost");
        api.send().await.expect(401);
    });
}

#[test]
fn secret_needs_no_key_file_and_lasts_across_sessions() {
    run(async {
        let manifest = "[class]\nname = 'Caller'\ncomponent = 'caller.wasm'";
        let project = Project::new(format!("http://127.0.0.1:{}", free_port()), manifest);
        project.write("caller.wasm", guests::caller());
        let [folder, state] = ["project", "state"].map(|it| project.path(it).display().to_string());
        let args = ["dev", &folder, "--server", &project.server].map(str::to_owned);
        let env = [("XDG_STATE_HOME", state.as_str())];
        let mut dev = Process::spawn_with(&env, "dev", &args, &project.path("log"));
        project.prints("deployed Caller").await;

        let input = project.path("input");
        fs::write(&input, "hidden").unwrap();
        let set = ["class", "secret", "set", "Caller", "KEY"];
        project.cli(&set, Some(&input)).await.ok();

        dev.restart_with(&[]);
        project.prints("unchanged: Caller").await;
        let read = ["invoke", "Caller/a", "configured", r#"["KEY"]"#];
        let values = project.cli(&read, None).await.json();
        assert_eq!(values, serde_json::json!(["hidden", "hidden"]));
    });
}

#[test]
fn env_file_is_followed_and_its_values_are_never_printed() {
    run(async {
        let manifest = "[class]\nname = 'Caller'\ncomponent = 'caller.wasm'\nconfig.B = 'default'";
        let project = Project::new(format!("http://127.0.0.1:{}", free_port()), manifest);
        project.write("caller.wasm", guests::caller());
        let first = "\u{feff}export A=hidden$PATH\r\nB='hidden b'\r\nOPRC_KEY=hidden\r\n";
        project.write(".env", first);
        let [folder, state] = ["project", "state"].map(|it| project.path(it).display().to_string());
        let args = ["dev", &folder, "--server", &project.server].map(str::to_owned);
        let env = [("XDG_STATE_HOME", state.as_str())];
        let mut dev = Process::spawn_with(&env, "dev", &args, &project.path("log"));
        let configured = async |name: &str| {
            let read = ["invoke", "Caller/a", "configured", &format!("[{name:?}]")];
            project.cli(&read, None).await.json()[0].clone()
        };
        project.prints("deployed Caller").await;
        assert_eq!(configured("A").await, "hidden$PATH");
        assert_eq!(configured("B").await, "hidden b");
        assert!(configured("OPRC_KEY").await.is_null());
        project.prints("loaded from .env: A, B\n").await;
        let listed = project
            .cli(&["class", "config", "ls", "Caller"], None)
            .await;
        assert!(!listed.ok().contains("hidden"));

        project.write(".env", "A=1\nB=hidden words\n");
        project.prints(".env is not loaded: line 2 is not").await;
        assert_eq!(configured("A").await, "hidden$PATH");
        project.write(".env", "A=hidden-2\n");
        project.prints("removed: B\n").await;
        assert_eq!(configured("A").await, "hidden-2");
        assert_eq!(configured("B").await, "default");

        // The next session removes the values of a deleted file, and no other secret.
        let input = project.path("input");
        fs::write(&input, "own").unwrap();
        let set = ["class", "secret", "set", "Caller", "C"];
        project.cli(&set, Some(&input)).await.ok();
        dev.terminate();
        dev.ended(STOP_PATIENCE).await;
        fs::remove_file(project.path("project/.env")).unwrap();
        let _dev = Process::spawn_with(&env, "dev", &args, &project.path("log"));
        project.prints("removed: A\n").await;
        assert!(configured("A").await.is_null());
        assert_eq!(configured("C").await, "own");
        assert!(!project.log().contains("hidden"));
    });
}

#[test]
#[ignore = "merge: takes seconds of processor time"]
fn only_the_last_two_versions_keep_their_compiled_code() {
    run(async {
        let manifest = "[class]\nname = 'Prober'\ncomponent = 'prober.bin'";
        let project = Project::new(format!("http://127.0.0.1:{}", free_port()), manifest);
        let folder = project.path("project").to_str().unwrap().to_owned();
        let args = ["dev", &folder, "--server", &project.server].map(str::to_owned);
        let _dev = Process::spawn("dev", &args, &project.path("log"));
        project.runs_generation(1).await;

        for number in 2..=4 {
            project.write("prober.bin", guests::prober_generation(number));
            project.runs_generation(number).await;
        }
        eventually("old code is deleted", || async {
            let files = fs::read_dir(project.path("project/.oprc/aot")).unwrap();
            let is_code = |file: &PathBuf| file.extension().is_some_and(|end| end == "code");
            let paths = files.map(|entry| entry.unwrap().path());
            (paths.filter(is_code).count() == 2).then_some(())
        })
        .await;
    });
}

#[test]
fn directory_without_a_manifest_is_rejected() {
    run(async {
        let scratch = tempfile::tempdir().unwrap();
        let error = Cli::run(&["dev", "."], scratch.path(), &[], None)
            .await
            .fails(2);
        assert!(
            error.contains("oprc.toml") && error.contains("oprc new"),
            "{error}"
        );
    });
}

#[test]
fn other_sdk_is_named_until_it_is_updated() {
    run(async {
        // No server answers, so each session ends at once.
        let project = Project::new(format!("https://127.0.0.1:{}", free_port()), "");
        let new = ["new", "shop", "--lang", "python"];
        project.cli(&new, None).await.ok();
        let dev = async || project.cli(&["dev", "shop"], None).await.fails(1);
        assert!(!dev().await.contains("update-sdk"));

        fs::write(project.path("shop/oprc_sdk/wit/odgm.wit"), "older").unwrap();
        let warned = dev().await;
        assert!(
            warned.contains("in oprc_sdk\nhint: `oprc update-sdk`"),
            "{warned}"
        );

        let updated = project.cli(&["update-sdk", "shop"], None).await.ok();
        assert!(updated.contains("shop/.sdk-backups/1"), "{updated}");
        assert!(!dev().await.contains("update-sdk"));

        let refused = project.cli(&["update-sdk", "project"], None).await.fails(1);
        assert!(refused.contains("has no copy of an SDK"), "{refused}");
    });
}
