//! Processes under test. None outlives the test run, and their output goes to a file.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::{LazyLock, Mutex, mpsc};
use std::time::{Duration, Instant};

use crate::binary::oprc;

/// A running process. Killed when dropped, and by the kernel when this test run dies.
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
    invocation: Invocation,
}

/// How a process was started.
struct Invocation {
    namespace: Option<u32>,
    env: Vec<(String, String)>,
    program: PathBuf,
    args: Vec<String>,
}

impl Invocation {
    /// Starts the program with `more_env` in addition, and adds its output to the file `log`.
    fn start(&self, more_env: &[(&str, &str)], log: &Path) -> Child {
        let Self {
            namespace,
            env,
            program,
            args,
        } = self;
        let file = File::options()
            .create(true)
            .append(true)
            .open(log)
            .expect("the log file opens");
        let mut command = match namespace {
            Some(pid) => {
                let mut command = tied("nsenter");
                command.arg(format!("--net=/proc/{pid}/ns/net")).arg("sh");
                command
            }
            None => tied("sh"),
        };
        // With SIGXFSZ ignored, a write past the file size limit (see `Process::limit_files`) fails
        // without killing the process. TEST_ULIMIT can be a command that limits the process from
        // its start.
        command
            .args(["-c", "trap '' XFSZ; ${TEST_ULIMIT:-:}; exec \"$0\" \"$@\""])
            .arg(program)
            .args(args)
            .stdin(Stdio::null());
        command
            .envs(env.iter().cloned())
            .envs(more_env.iter().copied());
        assert!(
            cfg!(debug_assertions) || !injects_faults(&command),
            "with --release, this test needs CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS=true"
        );
        command
            .stdout(file.try_clone().expect("a file descriptor can be cloned"))
            .stderr(file);
        spawn(command)
            .unwrap_or_else(|error| panic!("oprc {} does not start: {error}", args.join(" ")))
    }
}

/// Whether `command` sets a variable that `oprc` reads only if it has debug assertions.
fn injects_faults(command: &Command) -> bool {
    let names = [
        "OPRC_TEST_CLOCK_OFFSET_MS",
        "OPRC_TEST_CRASH",
        "OPRC_TEST_DAMAGED_VALUE",
    ];
    command
        .get_envs()
        .any(|(name, value)| value.is_some() && names.iter().any(|fault| name == *fault))
}

impl Process {
    /// Starts `oprc` with `args`, and adds its output to the file `log`.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn spawn(name: &str, args: &[String], log: &Path) -> Self {
        Self::spawn_with(&[], name, args, log)
    }

    /// Starts the process with additional environment variables.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn spawn_with(env: &[(&str, &str)], name: &str, args: &[String], log: &Path) -> Self {
        Self::spawn_as(None, env, name, &oprc(), args, log)
    }

    /// Starts `program` in the network namespace of the process `namespace`, if there is one.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn spawn_as(
        namespace: Option<u32>,
        env: &[(&str, &str)],
        name: &str,
        program: &Path,
        args: &[String],
        log: &Path,
    ) -> Self {
        let env = env
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let invocation = Invocation {
            namespace,
            env,
            program: program.to_owned(),
            args: args.to_vec(),
        };
        let child = invocation.start(&[], log);
        Self {
            name: name.to_owned(),
            child,
            log: log.to_owned(),
            invocation,
        }
    }

    /// Kills the process, and starts it again as at first, with `more_env` in addition.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn restart_with(&mut self, more_env: &[(&str, &str)]) {
        self.kill();
        self.child = self.invocation.start(more_env, &self.log);
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The exit status, if the process has exited.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child can be waited for")
    }

    /// Sends SIGKILL, and waits until the process has exited. Its locks and ports are free
    /// afterwards.
    pub fn kill(&mut self) {
        // an error means that the process has exited already
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// SIGTERM.
    pub fn terminate(&self) {
        self.signal("TERM");
    }

    /// Sends a signal by its name, such as `STOP`.
    ///
    /// # Panics
    /// If it cannot be sent.
    pub fn signal(&self, signal: &str) {
        let done = Command::new("sh")
            .arg("-c")
            .arg(format!("kill -{signal} {}", self.pid()))
            .status();
        assert!(
            done.is_ok_and(|status| status.success()),
            "SIG{signal} to {} ({})",
            self.name,
            self.pid()
        );
    }

    /// Limits the files of this process to `bytes`, so that writes beyond fail.
    ///
    /// # Panics
    /// If the limit cannot be set.
    pub fn limit_files(&self, bytes: u64) {
        let pid = self.pid().to_string();
        let limit = format!("--fsize={bytes}");
        let done = Command::new("prlimit")
            .args(["--pid", &pid, &limit])
            .status();
        assert!(done.is_ok_and(|status| status.success()), "prlimit {limit}");
    }

    /// Waits until the process exits.
    ///
    /// # Panics
    /// If it still runs after `patience`.
    pub async fn ended(&mut self, patience: Duration) -> ExitStatus {
        let end = Instant::now() + patience;
        loop {
            if let Some(status) = self.status() {
                return status;
            }
            assert!(
                Instant::now() < end,
                "{} still runs after {patience:?}\n{}",
                self.name,
                self.log()
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Its whole output.
    pub fn log(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The result of a client command.
#[derive(Debug)]
pub struct Cli {
    /// The command line, for messages.
    pub line: String,
    /// The exit code.
    pub code: i32,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl Cli {
    /// Runs `oprc` with `args` in `dir`, and waits until it exits.
    ///
    /// # Panics
    /// If it cannot be started, or is killed by a signal.
    pub async fn run(
        args: &[&str],
        dir: &Path,
        env: &[(&str, &str)],
        stdin: Option<&Path>,
    ) -> Self {
        Self::run_program(&oprc(), args, dir, env, stdin).await
    }

    /// The same for another program.
    ///
    /// # Panics
    /// If it does not start, or a signal ends it.
    pub async fn run_program(
        program: &Path,
        args: &[&str],
        dir: &Path,
        env: &[(&str, &str)],
        stdin: Option<&Path>,
    ) -> Self {
        let mut command = tied(program);
        command
            .args(args)
            .current_dir(dir)
            .envs(env.iter().copied());
        command.stdin(stdin.map_or_else(Stdio::null, |path| {
            File::open(path).expect("the input opens").into()
        }));
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = spawn(command).expect("oprc starts");
        let waited = tokio::task::spawn_blocking(move || child.wait_with_output());
        let Output {
            status,
            stdout,
            stderr,
        } = waited.await.expect("it is waited for").expect("it ends");
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("output is UTF-8");
        let line = format!("{} {}", program.display(), args.join(" "));
        let code = status
            .code()
            .unwrap_or_else(|| panic!("{line} died: {status}"));
        Self {
            line,
            code,
            out: text(stdout),
            err: text(stderr),
        }
    }

    /// The output of a command that must succeed.
    ///
    /// # Panics
    /// If the command failed.
    pub fn ok(self) -> String {
        assert_eq!(self.code, 0, "{self:#?}");
        self.out
    }

    /// The output of a command that must succeed, as JSON.
    ///
    /// # Panics
    /// If the command failed, or did not print JSON.
    pub fn json(self) -> serde_json::Value {
        let line = self.line.clone();
        let out = self.ok();
        serde_json::from_str(&out).unwrap_or_else(|error| panic!("{line}: {error} in {out}"))
    }

    /// Standard error of a command that must exit with `code`.
    ///
    /// # Panics
    /// If it has another exit code, or printed to standard output.
    pub fn fails(self, code: i32) -> String {
        assert_eq!(self.code, code, "{self:#?}");
        assert!(
            !self.err.trim().is_empty(),
            "the error gives the reason: {self:#?}"
        );
        self.err
    }
}

/// A command that inherits no settings from this process's environment. If `setpriv` (util-linux)
/// is installed, it dies with this process.
pub(crate) fn tied(program: impl AsRef<OsStr>) -> Command {
    static SETPRIV: LazyLock<bool> = LazyLock::new(|| {
        Command::new("setpriv")
            .arg("--version")
            .output()
            .is_ok_and(|done| done.status.success())
    });
    let mut command = if *SETPRIV {
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--"]).arg(program);
        command
    } else {
        Command::new(program)
    };
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        let prefixes = ["OPRC_", "AWS_", "AZURE_", "GOOGLE_"];
        if prefixes.iter().any(|prefix| text.starts_with(prefix)) || name == "RUST_LOG" {
            command.env_remove(name);
        }
    }
    // client commands must not use a proxy for a server on this machine
    for name in ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"] {
        command.env_remove(name);
    }
    command
}

/// Starts a process from a thread that lives as long as the test run. The parent death signal is
/// sent when the spawning thread ends, and a test's own thread ends with the test.
pub(crate) fn spawn(command: Command) -> io::Result<Child> {
    type Job = (Command, mpsc::Sender<io::Result<Child>>);
    static NANNY: LazyLock<Mutex<mpsc::Sender<Job>>> = LazyLock::new(|| {
        let (jobs, queue) = mpsc::channel::<Job>();
        std::thread::spawn(move || {
            for (mut command, reply) in queue {
                // if the test has failed meanwhile, no receiver is left; then the child can be
                // dropped
                let _ = reply.send(command.spawn());
            }
        });
        Mutex::new(jobs)
    });
    let (reply, child) = mpsc::channel();
    NANNY
        .lock()
        .expect("no holder panics")
        .send((command, reply))
        .expect("the nanny lives");
    child.recv().expect("the nanny answers")
}
