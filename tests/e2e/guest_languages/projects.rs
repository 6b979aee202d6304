//! Builds the classes of `tests/sdks` in each language, in a project of `oprc new`, as a user
//! would.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use bytes::Bytes;
use oprc_tests::guests::{self, Project};
use oprc_tests::{Databases, copy, free_port, oprc, require_program, root};

pub(super) const NODE_VERSION_CHECK: &str =
    "process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)";
pub(super) const PYTHON_VERSION_CHECK: &str = "import ensurepip, tomllib";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Language {
    Rust,
    TypeScript,
    Python,
}

/// The components of one language. `tests/sdks/rust` says what they do.
pub(super) struct Components {
    pub(super) values: Bytes,
    pub(super) order_1: Bytes,
    pub(super) order_2: Bytes,
    pub(super) show: Bytes,
    /// The editions `v1` and `v2` of the class that `tests/guests/saga` has in Rust.
    pub(super) sagas: [Bytes; 2],
}

/// Declares a test for each language, which runs `$test` with it and its components. These tests
/// are the shared suite of the SDKs, which runs before each merge. The long suite repeats it
/// without the changes of the engines that only make calls faster.
macro_rules! in_each_language {
    ($test:ident) => {
        mod $test {
            use super::Language;

            fn run(language: Language, components: &'static super::Components) {
                oprc_tests::run(Box::pin(super::$test(language, components)));
            }

            #[test]
            #[ignore = "merge: the shared suite of the SDKs"]
            fn rust() {
                run(Language::Rust, Language::Rust.components());
            }

            #[test]
            #[ignore = "merge: the shared suite of the SDKs, which needs Node.js"]
            fn typescript() {
                run(Language::TypeScript, Language::TypeScript.components());
            }

            #[test]
            #[ignore = "merge: the shared suite of the SDKs, which needs Python"]
            fn python() {
                run(Language::Python, Language::Python.components());
            }

            #[test]
            #[ignore = "needs Node.js"]
            fn typescript_untuned() {
                run(
                    Language::TypeScript,
                    Language::TypeScript.untuned_components(),
                );
            }

            #[test]
            #[ignore = "needs Python"]
            fn python_untuned() {
                run(Language::Python, Language::Python.untuned_components());
            }
        }
    };
}
pub(super) use in_each_language;

impl Language {
    /// Builds the components, unless another test has done that.
    pub(super) fn components(self) -> &'static Components {
        static BUILT: [OnceLock<Components>; 3] = [const { OnceLock::new() }; 3];
        self.build_into(&BUILT[self as usize], true)
    }

    /// The same with `OPRC_ENGINE_TUNING=0`.
    pub(super) fn untuned_components(self) -> &'static Components {
        static BUILT: [OnceLock<Components>; 3] = [const { OnceLock::new() }; 3];
        self.build_into(&BUILT[self as usize], false)
    }

    /// Builds a component of each source, which has the class `class`.
    pub(super) fn build_sources<const N: usize>(
        self,
        class: &str,
        sources: [String; N],
    ) -> [Bytes; N] {
        self.require_tools();
        let folder = empty_folder(&format!("sdk-{self:?}-{class}"));
        let project = &self.new_project(&folder);
        shell(project, "rm -rf test");
        let mut rust_project = None;
        let components = sources.map(|source| {
            let write = |main| fs::write(project.join(main), &source).unwrap();
            let component = match self {
                Self::Rust => {
                    write("src/lib.rs");
                    build_rust(rust_project.get_or_insert_with(|| Project::at(project)))
                }
                Self::TypeScript => {
                    write("src/index.ts");
                    build_once(project, "npm run build", true)
                }
                Self::Python => {
                    write("app.py");
                    let command = format!(".venv/bin/python -m oprc_sdk.build {class}");
                    build_once(project, &command, true)
                }
            };
            fs::read(project.join(component)).unwrap().into()
        });
        fs::remove_dir_all(&folder).unwrap();
        components
    }

    fn require_tools(self) {
        match self {
            Self::Rust => {}
            Self::TypeScript => require_program("node", &["-e", NODE_VERSION_CHECK]),
            Self::Python => require_program("python3", &["-c", PYTHON_VERSION_CHECK]),
        }
    }

    fn build_into(self, built: &OnceLock<Components>, is_tuned: bool) -> &Components {
        self.require_tools();
        built.get_or_init(|| {
            let folder = empty_folder(&format!("sdk-{self:?}-{is_tuned}"));
            let components = self.build_in(&folder, is_tuned);
            fs::remove_dir_all(&folder).unwrap();
            components
        })
    }

    /// Creates the project `sample` of `oprc new` in `folder`, with its packages. It is a copy,
    /// because an installation takes longer than most builds.
    pub(super) fn new_project(self, folder: &Path) -> PathBuf {
        static INSTALLED: [OnceLock<PathBuf>; 3] = [const { OnceLock::new() }; 3];
        let original = INSTALLED[self as usize].get_or_init(|| self.install());
        shell(folder, &format!("cp --archive {} .", original.display()));
        folder.join("sample")
    }

    fn install(self) -> PathBuf {
        let (language, install) = match self {
            Self::Rust => ("rust", "cargo fetch"),
            Self::TypeScript => ("ts", "npm install"),
            Self::Python => (
                "python",
                "python3 -m venv .venv && .venv/bin/pip install -r requirements.txt",
            ),
        };
        let folder = empty_folder(&format!("installed-{self:?}"));
        let create = format!("{} new sample --lang {language}", oprc().display());
        shell(&folder, &create);

        let project = folder.join("sample");
        shell(&project, install);
        project
    }

    fn build_in(self, folder: &Path, is_tuned: bool) -> Components {
        let project = &self.new_project(folder);
        match self {
            Self::Rust => {
                let sagas = [guests::saga(), guests::saga_v2()];
                let locked = Project::at(project);
                build_each(project, "rust/*.rs", "src/lib.rs", sagas, |_| {
                    build_rust(&locked)
                })
            }
            Self::TypeScript => {
                shell(project, "rm -r test");
                let build = |_: &str| build_once(project, "npm run build", is_tuned);
                let sagas = build_sagas(project, "typescript/saga.ts", "src/index.ts", build);
                build_each(project, "typescript/*.ts", "src/index.ts", sagas, build)
            }
            Self::Python => {
                let build = |class: &str| {
                    let command = format!(".venv/bin/python -m oprc_sdk.build {class}");
                    build_once(project, &command, is_tuned)
                };
                let sagas = build_sagas(project, "python/saga.py", "app.py", build);
                build_each(project, "python/*.py", "app.py", sagas, build)
            }
        }
    }
}

/// Builds the Rust project `sample` without a warning, and returns the path of its component.
pub(super) fn build_rust(project: &Project<'_>) -> &'static str {
    let output = project.cargo(&["build", "--target", "wasm32-wasip2", "--release"]);
    assert!(!output.contains("warning"), "{output}");
    "target/wasm32-wasip2/release/sample.wasm"
}

/// Runs the build `command` unless the cache has its component, and returns the path of that.
fn build_once(project: &Path, command: &str, is_tuned: bool) -> &'static str {
    const COMPONENT: &str = "target/sample.wasm";
    let script = root().join("tests/sdks/build-once");
    let tuning = u8::from(is_tuned);
    shell(
        project,
        &format!(
            "OPRC_ENGINE_TUNING={tuning} {} {COMPONENT} {command}",
            script.display()
        ),
    );
    COMPONENT
}

/// The path is fixed, so that neither the disk nor Cargo's target folder gains a project in each
/// run.
pub(super) fn empty_folder(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = fs::remove_dir_all(&folder); // it exists after an earlier run
    fs::create_dir_all(&folder).unwrap();
    folder
}

/// Copies each of `sources` to the file `main` of the project, and runs `build`. That gets the
/// class, and returns the path of the component.
fn build_each(
    project: &Path,
    sources: &str,
    main: &str,
    sagas: [Bytes; 2],
    build: impl Fn(&str) -> &'static str,
) -> Components {
    let component = |class: &str, source: &str| {
        copy_source(&sources.replace('*', source), &project.join(main));
        Bytes::from(fs::read(project.join(build(class))).unwrap())
    };
    Components {
        values: component("Values", "values"),
        order_1: component("Order", "order_1"),
        order_2: component("Order", "order_2"),
        show: component("Show", "show"),
        sagas,
    }
}

/// Copies a file of `tests/sdks`. With `fs::copy`, it could look older than the last build.
pub(super) fn copy_source(name: &str, to: &Path) {
    fs::write(to, fs::read(root().join("tests/sdks").join(name)).unwrap()).unwrap();
}

/// Like [`build_each`], for the two editions of the class `Saga`.
fn build_sagas(
    project: &Path,
    source: &str,
    main: &str,
    build: impl Fn(&str) -> &'static str,
) -> [Bytes; 2] {
    let source = fs::read_to_string(root().join("tests/sdks").join(source)).unwrap();
    ["\"v1\"", "\"v2\""].map(|edition| {
        fs::write(project.join(main), source.replace("\"v1\"", edition)).unwrap();
        fs::read(project.join(build("Saga"))).unwrap().into()
    })
}

#[test]
#[ignore = "needs Node.js"]
fn typescript_project_passes_its_tests() {
    require_program("node", &["-e", NODE_VERSION_CHECK]);
    test_project(Language::TypeScript, "typescript/declared", "npm test");
}

#[test]
#[ignore = "needs Python"]
fn python_project_passes_its_tests() {
    require_program("python3", &["-c", PYTHON_VERSION_CHECK]);
    let command = ".venv/bin/python -m pytest";
    test_project(Language::Python, "python/declarations", command);
}

#[test]
#[ignore = "needs Node.js"]
fn typescript_project_is_developed_with_a_builder_and_with_vite() {
    require_program("node", &["-e", NODE_VERSION_CHECK]);
    let command = format!(
        "OPRC_SERVER=http://127.0.0.1:{} node test/loop.js",
        free_port()
    );
    test_project(Language::TypeScript, "typescript/edit-loop", &command);
}

/// Runs `command` in a new project with the files of the folder `sources` in `tests/sdks`.
fn test_project(language: Language, sources: &str, command: &str) {
    let folder = tempfile::tempdir().unwrap();
    let project = language.new_project(folder.path());
    copy(&root().join("tests/sdks").join(sources), &project).unwrap();
    let command = format!("OPRC_BINARY={} {command}", oprc().display());
    shell(&project, &command);
}

#[tokio::test]
#[ignore = "needs Node.js, PostgreSQL and Redis"]
async fn web_platform_and_npm_packages_work_as_in_node() {
    require_program("node", &["-e", NODE_VERSION_CHECK]);
    let databases = Databases::start().await;
    // npm copies the SDK, which `scripts/typescript-sdk` compiles afresh under this lock.
    let lock = "${XDG_CACHE_HOME:-$HOME/.cache}/oprc/typescript-sdk.lock";
    let commands = format!(
        "mkdir -p \"$(dirname \"{lock}\")\" && flock \"{lock}\" npm ci && \
         OPRC_BINARY={} POSTGRES_URL={} REDIS_URL={} CERTIFICATES={} npm test && \
         rm -r node_modules target",
        oprc().display(),
        databases.postgres_url(),
        databases.redis_url(),
        databases.certificates().display()
    );
    shell(&root().join("tests/sdks/typescript/runtime"), &commands);
}

/// Runs a command that must succeed.
pub(super) fn shell(folder: &Path, command: &str) {
    let done = Command::new("sh")
        .args(["-c", command])
        .current_dir(folder)
        .output()
        .unwrap();
    let [out, err] = [&done.stdout, &done.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(done.status.success(), "{command}:\n{out}{err}");
}
