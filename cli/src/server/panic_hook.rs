//! Aborts the process when a thread of the mesh panics. The panic ends all tasks of that thread,
//! and the process would look alive to its peers without receiving their messages.

use std::process::abort;

/// Name prefixes of the threads of Zenoh's runtimes, and of the one that passes messages to Zenoh.
const MESH_THREADS: [&str; 6] = ["acc-", "app-", "net-", "rx-", "tx-", "mesh-send"];

/// Installs a panic hook that prints the usual message, and aborts the process if the thread
/// belongs to the mesh.
pub(crate) fn abort_on_mesh_panic() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        default_hook(panic);
        if std::thread::current().name().is_some_and(is_mesh_thread) {
            abort(); // a crash is safe at any time, and a supervisor restarts the process
        }
    }));
}

fn is_mesh_thread(thread: &str) -> bool {
    MESH_THREADS.iter().any(|prefix| thread.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mesh_threads_abort_the_process() {
        assert!(
            ["rx-0", "rx-13", "net-1", "mesh-send"]
                .into_iter()
                .all(is_mesh_thread)
        );
        assert!(
            ["main", "tokio-runtime-worker", "log-writer"]
                .iter()
                .all(|thread| !is_mesh_thread(thread))
        );
    }
}
