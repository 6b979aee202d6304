//! `oprc deploy` deploys no stale build, and says what is risky about a build.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

use oprc_tests::{Cli, Server, embedded, eventually, guests, unique};

embedded!(
    build_command_runs_and_its_failure_deploys_nothing,
    output_without_a_build_command_is_refused_after_an_edit_but_not_after_a_copy,
    edit_elsewhere_in_a_cargo_workspace_is_noticed,
    page_that_the_build_command_does_not_build_is_checked,
    rust_build_without_overflow_checks_is_reported,
    public_assets_are_listed
);

/// Where Cargo puts the component of a workspace.
const CARGO_OUTPUT: &str = "target/wasm32-wasip2/release/shop.wasm";

/// A project with one class.
struct Project<'a> {
    server: &'a Server,
    class: String,
    dir: PathBuf,
}

impl<'a> Project<'a> {
    /// `settings` are the lines of the table `[class]` after the name.
    fn new(server: &'a Server, settings: &str) -> Self {
        let class = unique("Shop");
        let dir = server.scratch().join(&class);
        let project = Self { server, class, dir };
        let manifest = format!("[class]\nname = '{}'\n{settings}", project.class);
        project.write("oprc.toml", manifest);
        project
    }

    fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        let file = self.dir.join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, content).unwrap();
    }

    /// Makes a file an hour old.
    fn age(&self, path: &str) {
        let file = File::open(self.dir.join(path)).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_hours(1))
            .unwrap();
    }

    /// Rewrites a file until its time shows an edit, which is over a second after its creation.
    async fn edit(&self, path: &str) {
        let written = SystemTime::now();
        eventually("the file is edited", || async {
            self.write(path, "edited");
            let modified = fs::metadata(self.dir.join(path)).unwrap().modified();
            (modified.unwrap() > written + Duration::from_millis(1_100)).then_some(())
        })
        .await;
    }

    async fn deploy(&self, flags: &[&str]) -> Cli {
        let url = self.server.url();
        let args = [&["deploy", "--server", url.as_str()], flags].concat();
        Cli::run(&args, &self.dir, &[], None).await
    }

    async fn assert_generation(&self, number: u32) {
        let call = ["invoke", &format!("{}/a", self.class), "generation"];
        let deployed = self.server.cli(&call).await.ok();
        assert_eq!(deployed, format!("\"{}\"\n", guests::generation(number)));
    }
}

async fn build_command_runs_and_its_failure_deploys_nothing(server: Server) {
    let settings = "component = 'shop.wasm'\nbuild = \"cp .source shop.wasm\\ntrue\"";
    let project = Project::new(&server, settings);
    // The time and the name of the source do not matter.
    project.write("shop.wasm", guests::prober_generation(1));
    project.write(".source", guests::prober_generation(2));
    project.age(".source");
    project.deploy(&["--no-build"]).await.ok();
    project.assert_generation(1).await;
    project.deploy(&[]).await.ok();
    project.assert_generation(2).await;

    project.write("shop.wasm", guests::prober_generation(1));
    fs::remove_file(project.dir.join(".source")).unwrap();
    let error = project.deploy(&[]).await.fails(1);
    assert!(error.contains("the build failed"), "{error}");
    project.assert_generation(2).await;

    // The build command does not make another component.
    project.write("other.wasm", guests::prober_generation(1));
    project.deploy(&["other.wasm"]).await.ok();
    project.assert_generation(1).await;
}

async fn output_without_a_build_command_is_refused_after_an_edit_but_not_after_a_copy(
    server: Server,
) {
    let project = Project::new(&server, "component = 'target/shop.wasm'");
    project.write("target/shop.wasm", guests::prober_generation(1));
    project.age("target/shop.wasm");
    project.write("app.py", "");
    project.write("test_app.py", "");
    project.edit("test_app.py").await;
    project.deploy(&[]).await.ok();

    project.write("app.py", "edited");
    let error = project.deploy(&[]).await.fails(1);
    assert!(
        error.contains("stale build") && error.contains("app.py"),
        "{error}"
    );

    project.write("target/shop.wasm", guests::prober_generation(2));
    let copy = Project {
        server: &server,
        class: project.class.clone(),
        dir: project.dir.with_extension("copy"),
    };
    let mut command = Command::new("cp");
    assert!(
        command
            .arg("-R")
            .args([&project.dir, &copy.dir])
            .status()
            .unwrap()
            .success()
    );
    copy.age("target/shop.wasm");
    copy.deploy(&[]).await.ok();
    copy.assert_generation(2).await;
}

async fn edit_elsewhere_in_a_cargo_workspace_is_noticed(server: Server) {
    let project = Project::new(&server, "");
    let manifest = format!(
        "[class]\nname = '{}'\ncomponent = '../{CARGO_OUTPUT}'",
        project.class
    );
    project.write("shop/oprc.toml", manifest);
    project.write("prices/src/lib.rs", "");
    project.write(CARGO_OUTPUT, guests::prober_generation(1));
    let dir = project.dir.display().to_string().replace(' ', "\\ ");
    let rule = format!("{dir}/{CARGO_OUTPUT}: {dir}/prices/src/lib.rs\n");
    project.write(&CARGO_OUTPUT.replace(".wasm", ".d"), rule);
    project.deploy(&["--manifest", "shop/oprc.toml"]).await.ok();

    project.age(CARGO_OUTPUT);
    for flags in [&["--manifest", "shop/oprc.toml"][..], &[CARGO_OUTPUT]] {
        let error = project.deploy(flags).await.fails(1);
        assert!(error.contains("prices/src/lib.rs has changed"), "{error}");
    }
}

async fn page_that_the_build_command_does_not_build_is_checked(server: Server) {
    let settings = "component = 'shop.wasm'\nbuild = 'true'\nhttp.assets = 'web/dist'";
    let project = Project::new(&server, settings);
    project.write("shop.wasm", guests::prober_generation(1));
    project.write("web/app.tsx", "");
    project.write("web/dist/index.html", "old");
    project.write("src/index.ts", "");
    project.edit("src/index.ts").await;
    project.deploy(&[]).await.ok();

    project.write("web/app.tsx", "edited");
    let error = project.deploy(&[]).await.fails(1);
    assert!(error.contains("web/dist is a stale build"), "{error}");
    project.write("web/dist/index.html", "new");
    project.deploy(&[]).await.ok();
}

async fn rust_build_without_overflow_checks_is_reported(server: Server) {
    let profile = "[profile.release]\noverflow-checks = true";
    for (component, manifest, is_reported) in [
        (guests::prober(), "shop/Cargo.toml", true),
        (guests::prober(), "Cargo.toml", false),
        (guests::saga(), "shop/Cargo.toml", false),
    ] {
        let project = Project::new(&server, &format!("component = '{CARGO_OUTPUT}'"));
        project.write(CARGO_OUTPUT, component);
        project.write(manifest, profile);
        let checked = project.deploy(&["--dry-run"]).await;
        let has_warning = checked.err.contains("without overflow checks");
        assert_eq!(has_warning, is_reported, "{manifest}: {checked:?}");
    }
}

async fn public_assets_are_listed(server: Server) {
    let settings =
        "component = 'shop.wasm'\nhttp = { assets = 'web', public = ['/', '/terms', '/files/*'] }";
    let project = Project::new(&server, settings);
    project.write("shop.wasm", guests::prober_generation(1));
    for file in [
        "index.html",
        "terms.html",
        "admin.html",
        "files/salaries.csv",
    ] {
        project.write(&format!("web/{file}"), "");
    }
    for flags in [&["--dry-run"][..], &[]] {
        let deployed = project.deploy(flags).await;
        let listed = "its handler:\n  /files/salaries.csv\n  /index.html\n  /terms.html\n";
        assert!(
            deployed.err.contains("anyone can read 3 files"),
            "{deployed:?}"
        );
        assert!(deployed.err.contains(listed), "{deployed:?}");
        deployed.ok();
    }
}
