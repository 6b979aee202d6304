//! Runs the commands of a page of the guide or of `guest-examples`, and compares what they print.
//!
//! Each page is one session of bash in a copy of the repository; [`oprc_tests::page_steps`] says
//! which commands it has.
//!
//! The session has its own process namespace, so no process outlives the test. A page that installs
//! no packages has its own network, too, in which port 8080 is free.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use oprc_tests::page_steps::{Step, steps};
use oprc_tests::{copy, free_port, guests, oprc, require, root, tool_dir};

/// What the commands need of the repository.
const COPIED: [&str; 3] = ["Makefile", "guest-examples", "scripts"];
/// What the examples need of it to be built.
const SDKS: [&str; 2] = ["sdk", "wit"];
/// A session ends after this time, whatever it is doing. The test runner would stop all tests a
/// minute later.
const SESSION_SECONDS_MAX: &str = "840";
/// The commands that start a server with its data in `.oprc`.
const LOCAL_SERVERS: [&str; 3] = [
    "oprc dev &",
    "oprc up &",
    "oprc up --mesh-listen tcp/127.0.0.1:7447 &",
];
/// A function of bash that lets the next server in this folder share its compiled code with other
/// tests.
const SHARE_COMPILED_CODE: &str = r#"share_compiled_code() {
  local cache=${XDG_CACHE_HOME:-$HOME/.cache}/oprc/compiled
  [[ -e .oprc ]] || { mkdir -p -m 700 "$cache" .oprc && ln -s "$cache" .oprc/aot; }
}
"#;

#[test]
#[ignore = "needs user namespaces"]
fn shop_works_as_printed() {
    check_rust_example("guest-examples/shop");
}

#[test]
#[ignore = "needs user namespaces"]
fn conduit_works_as_printed() {
    check_rust_example("guest-examples/conduit");
}

fn check_rust_example(folder: &str) {
    // The session has no network.
    let fetched = Command::new("cargo")
        .args(["fetch", "--quiet", "--locked"])
        .current_dir(root().join(folder))
        .status();
    assert!(fetched.unwrap().success());
    check_page(&format!("{folder}/README.md"), Network::Isolated);
}

/// The network of a session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Network {
    /// Its own. Port 8080 is free, and no other machine can be reached.
    Isolated,
    /// That of this machine, for package registries. The server listens on free ports, which
    /// replace `localhost:8080` and `127.0.0.1:7447` in the commands.
    Shared,
}

/// Runs the commands of a page, and compares what they print.
///
/// # Panics
/// If a command does not do what the page says.
pub(crate) fn check_page(page: &str, network: Network) {
    let steps = steps(&fs::read_to_string(root().join(page)).unwrap());
    assert!(steps.len() > 5, "{page} has commands: {steps:?}");
    if let Err(failures) = Session::new().check(page, &steps, network) {
        panic!("{failures}");
    }
}

/// Whether `text` has the form of `pattern`, in which `...` stands for any text.
fn matches(text: &str, pattern: &str) -> bool {
    let text = text.trim();
    let pattern = pattern.trim();
    let mut parts = pattern.split("...");
    let Some(mut rest) = parts.next().and_then(|first| text.strip_prefix(first)) else {
        return false;
    };
    let parts: Vec<_> = parts.collect();
    let Some((last, middle)) = parts.split_last() else {
        return rest.is_empty();
    };
    for part in middle {
        let Some(at) = rest.find(part) else {
            return false;
        };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last)
}

/// A copy of the repository, and a directory for what the commands print.
pub(crate) struct Session {
    dir: tempfile::TempDir,
    program: PathBuf,
}

impl Session {
    pub(crate) fn new() -> Self {
        Self::of(root(), root(), oprc())
    }

    /// A copy of the source in `tree`, with the SDKs of the source in `sdk_tree`. The commands find
    /// `program` as `oprc`.
    pub(crate) fn of(tree: &Path, sdk_tree: &Path, program: PathBuf) -> Self {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let repository = dir.path().join("oprc");
        fs::create_dir_all(repository.join("target")).unwrap();
        for (from, names) in [(tree, &COPIED[..]), (sdk_tree, &SDKS)] {
            for name in names {
                copy(&from.join(name), &repository.join(name)).unwrap();
            }
        }
        std::os::unix::fs::symlink(&program, repository.join("target/oprc")).unwrap();
        guests::provide_wasm_targets(dir.path());
        Self { dir, program }
    }

    /// The directory in which the commands begin.
    pub(crate) fn repository(&self) -> PathBuf {
        self.dir.path().join("oprc")
    }

    /// Runs the steps of `page`. The error describes those that did not do what the page says.
    pub(crate) fn check(&self, page: &str, steps: &[Step], network: Network) -> Result<(), String> {
        let trial = isolated("true", network).output().ok();
        require(
            "user namespaces and `ip`",
            trial.filter(|done| done.status.success()),
        );

        self.run(steps, network);
        let failures: Vec<_> = steps
            .iter()
            .enumerate()
            .filter_map(|(n, step)| self.failure(n, step))
            .collect();
        if failures.is_empty() {
            return Ok(());
        }
        Err(format!("{page}:\n\n{}", failures.join("\n\n")))
    }

    /// Runs all commands in one shell. Each one has its own files for standard output, standard
    /// error and exit code.
    fn run(&self, steps: &[Step], network: Network) {
        let mut script = SHARE_COMPILED_CODE.to_owned();
        let results = self.dir.path().display();
        for (n, Step { command, output }) in steps.iter().enumerate() {
            if LOCAL_SERVERS.contains(&command.as_str()) {
                script.push_str("share_compiled_code\n");
            }
            let result = format!("{results}/{n}");
            writeln!(
                script,
                "{{ {command}\n}} >{result}.out 2>{result}.err\necho $? >{result}.code"
            )
            .unwrap();
            if command.ends_with('&') && !output.is_empty() {
                script.push_str(&wait_for_output(&result, output));
            }
        }
        let address = format!("127.0.0.1:{}", free_port());
        if network == Network::Shared {
            script = script.replace("localhost:8080", &address);
            script = script.replace("127.0.0.1:7447", &format!("127.0.0.1:{}", free_port()));
        }
        let mut shell = isolated(&script, network);
        shell.current_dir(self.repository()).stdin(Stdio::null());
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy().into_owned();
            let is_setting = ["OPRC_", "CARGO_", "RUST", "MAKE"]
                .iter()
                .any(|prefix| text.starts_with(prefix));
            let is_proxy = network == Network::Isolated && text.to_lowercase().ends_with("_proxy");
            if (is_setting && text != "CARGO_HOME" && text != "RUSTUP_HOME") || is_proxy {
                shell.env_remove(name);
            }
        }
        // Rust projects use the compiled dependencies of the other guests
        shell.env("CARGO_BUILD_BUILD_DIR", tool_dir("guests").unwrap());
        // so that `make cluster` does not build the product; warnings are what a terminal shows
        shell
            .env("OPRC_BINARY", &self.program)
            .env("OPRC_LOG", "warn")
            .env(
                "CARGO_NET_OFFLINE",
                (network == Network::Isolated).to_string(),
            );
        if network == Network::Shared {
            shell
                .env("OPRC_SERVER", format!("http://{address}"))
                .env("OPRC_LISTEN", address);
            // PORT is for the web server of an example
            shell
                .env("no_proxy", "127.0.0.1")
                .env("PORT", free_port().to_string());
        }
        shell.status().expect("bash runs");
    }

    /// Why a command did not do what the page says, if so.
    fn failure(&self, n: usize, Step { command, output }: &Step) -> Option<String> {
        let read = |kind: &str| fs::read_to_string(self.path(n, kind)).unwrap_or_default();
        let out = read("out");
        let err = read("err");
        let code = read("code");
        let printed = if out.trim().is_empty() { &err } else { &out };
        let is_failure_expected = output.starts_with("error:");
        let is_expected = (code.trim() == "0") != is_failure_expected
            && (output.is_empty() || matches(printed, output));
        let code = if code.is_empty() {
            "(it did not end)"
        } else {
            code.trim()
        };
        (!is_expected).then(|| {
            format!("$ {command}\nexpected:\n{output}\nexit code {code}, output:\n{out}{err}")
        })
    }

    fn path(&self, n: usize, kind: &str) -> PathBuf {
        self.dir.path().join(format!("{n}.{kind}"))
    }
}

/// A line of bash that waits up to five minutes until a command in the background has printed
/// `expected`, as a reader does. `oprc dev` builds its project before that.
fn wait_for_output(result: &str, expected: &str) -> String {
    let parts = expected.lines().flat_map(|line| line.split("..."));
    let longest = parts.max_by_key(|part| part.len()).unwrap_or_default();
    let quoted = longest.replace('\'', r"'\''");
    format!(
        "for _ in {{1..3000}}; do grep -qF -- '{quoted}' {result}.out {result}.err && break; sleep 0.1; done\n"
    )
}

/// A bash script in namespaces of its own. All its processes are killed when it ends, or after
/// [`SESSION_SECONDS_MAX`].
fn isolated(script: &str, network: Network) -> Command {
    let mut command = Command::new("timeout");
    command.args([
        "--signal=KILL",
        SESSION_SECONDS_MAX,
        "unshare",
        "--user",
        "--map-root-user",
        "--pid",
    ]);
    command.args(["--fork", "--kill-child", "--mount-proc"]);
    let start = match network {
        Network::Isolated => {
            command.arg("--net");
            "ip link set lo up || exit\n"
        }
        Network::Shared => "",
    };
    command.args([
        "bash",
        "--noprofile",
        "--norc",
        "-c",
        &format!("{start}{script}"),
    ]);
    command
}

#[test]
fn three_dots_match_any_text() {
    assert!(matches("data in /home/x\nNext: ...\n", "data in ..."));
    assert!(
        matches("A 1 3s ago: ok", "A ... ago: ok") && !matches("A 1 3s ago: no", "A ... ago: ok")
    );
    assert!(matches("5\n", "5") && !matches("56", "5") && !matches("15", "5"));
}
