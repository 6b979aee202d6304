//! Runs tests on a shared runtime, each against the kind of server that it asks for.

use std::future::Future;
use std::panic;
use std::sync::{LazyLock, Mutex, MutexGuard, Once, PoisonError};

use tokio::runtime::Runtime;

use crate::{Kind, Server};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .expect("a runtime can be made")
});

/// Panics of tasks that tests spawned. The test harness attributes the output of the runtime's
/// threads to the test that created the runtime, and joining a task propagates its panic without
/// the message.
static TASK_PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn task_panics() -> MutexGuard<'static, Vec<String>> {
    TASK_PANICS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs a test's future to its end.
pub fn run<T>(test: impl Future<Output = T>) -> T {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            before(panic);
            if std::thread::current()
                .name()
                .is_some_and(|name| name.starts_with("tokio"))
            {
                task_panics().push(panic.to_string());
            }
        }));
    });
    let _logs_on_panic = ShowTaskPanics(task_panics().len());

    // Zenoh opens and drops a session with a `block_on` of its own. Within `Runtime::block_on`,
    // that consumes the wake-ups of the test's other futures, and the test never continues.
    let _context = RUNTIME.enter();
    futures::executor::block_on(test)
}

/// Prints the task panics since the start of its test, if the test fails.
struct ShowTaskPanics(usize);

impl Drop for ShowTaskPanics {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for panic in &task_panics()[self.0..] {
                eprintln!("in a task: {panic}");
            }
        }
    }
}

/// Runs a test against the shared server of `kind`. Prints the server's logs if the test fails.
pub fn run_on<F: Future<Output = ()>>(kind: Kind, test: impl FnOnce(Server) -> F) {
    run(async {
        let server = Server::shared(kind).await;
        let _logs_on_panic = server.show_logs_on_panic();
        test(server.clone()).await;
    });
}

/// What a test of [`embedded!`](crate::embedded) or [`both!`](crate::both) takes: the shared
/// [`Server`], or the [`Kind`] of a server that the test starts itself.
pub trait TestArgument: Sized {
    /// Runs `test` for a server of `kind`.
    fn run<F: Future<Output = ()>>(kind: Kind, test: impl FnOnce(Self) -> F);
}

impl TestArgument for Server {
    fn run<F: Future<Output = ()>>(kind: Kind, test: impl FnOnce(Self) -> F) {
        run_on(kind, test);
    }
}

impl TestArgument for Kind {
    fn run<F: Future<Output = ()>>(kind: Kind, test: impl FnOnce(Self) -> F) {
        run(test(kind));
    }
}

/// Makes the test `name::embedded` of each `async fn name(_: impl TestArgument)`. It runs against
/// `oprc up`.
///
/// Attributes before a name, such as `#[ignore = "slow"]`, apply to its test.
#[macro_export]
macro_rules! embedded {
    ($($(#[$attribute:meta])* $name:ident),+ $(,)?) => {$(
        mod $name {
            #[test]
            $(#[$attribute])*
            fn embedded() {
                $crate::TestArgument::run($crate::Kind::Embedded, super::$name);
            }
        }
    )+};
}

/// Like [`embedded!`](crate::embedded), and also makes `name::apart`, which runs against
/// `oprc host` and `oprc gateway` joined over TCP. That test is in the merge suite, unless an
/// attribute gives another reason to ignore it.
///
/// It is for tests in which the transport matters: deadlines, cancellation, streams, large messages
/// and restarts. Each feature also has one such test, because only these encode its requests for
/// the mesh.
#[macro_export]
macro_rules! both {
    ($($(#[$attribute:meta])* $name:ident),+ $(,)?) => {$(
        mod $name {
            #[test]
            $(#[$attribute])*
            fn embedded() {
                $crate::TestArgument::run($crate::Kind::Embedded, super::$name);
            }

            #[test]
            #[allow(unused_attributes, reason = "the first `ignore` counts")]
            $(#[$attribute])*
            #[ignore = "merge: a separate gateway"]
            fn apart() {
                $crate::TestArgument::run($crate::Kind::Apart, super::$name);
            }
        }
    )+};
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn future_is_woken_while_its_sibling_blocks() {
        run(async {
            let (sender, receiver) = oneshot::channel();
            let block = async {
                let wake_and_park = async {
                    sender.send(()).unwrap();
                    tokio::time::sleep(Duration::from_millis(10)).await;
                };
                tokio::task::block_in_place(|| RUNTIME.block_on(wake_and_park));
            };

            let (woken, ()) = tokio::join!(receiver, block);
            woken.unwrap();
        });
    }
}
