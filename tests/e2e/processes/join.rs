//! What the log, the status and the doctor say if the endpoints of `--join` do not work.

use std::path::Path;

use oprc_tests::{Cli, Process, eventually, free_port, run};

fn spawn(folder: &Path, name: &str, line: &str) -> Process {
    let args: Vec<_> = line.split(' ').map(str::to_owned).collect();
    Process::spawn(name, &args, &folder.join(format!("{name}.log")))
}

#[test]
fn status_fails_without_a_host_and_then_warns_of_each_obsolete_join() {
    run(async {
        let temp = tempfile::tempdir().unwrap();
        let folder = temp.path();
        let current = format!("tcp/127.0.0.1:{}", free_port());
        let obsolete = format!("tcp/127.0.0.1:{}", free_port());
        let listen = format!("127.0.0.1:{}", free_port());
        let server = format!("http://{listen}");
        let env = [("OPRC_SERVER", server.as_str())];

        let line = format!("gateway --listen {listen} --join {current}");
        let _asked = spawn(folder, "asked", &line);
        let failed = eventually("the status names its failure", || async {
            let status = Cli::run(&["status"], folder, &env, None).await;
            status.err.contains("reaches no host").then_some(status)
        })
        .await;
        assert!(failed.fails(1).contains("--join"));

        let line = format!("gateway --listen 127.0.0.1:0 --join {current},{obsolete}");
        let other = spawn(folder, "other", &line);
        let line = format!(
            "host --data-dir {} --bootstrap-expect 1 --mesh-listen {current} --join {obsolete}",
            folder.join("data").display()
        );
        let _host = spawn(folder, "host", &line);
        let of_host = format!("{obsolete} in the --join of host ");
        let of_other = format!("(pid {}) fails: nothing listens there", other.pid());
        for command in [&["status"][..], &["cluster", "doctor"]] {
            eventually("both processes are named", || async {
                let cli = Cli::run(command, folder, &env, None).await;
                let text = format!("{}{}", cli.out, cli.err);
                (text.contains(&of_host) && text.contains(&of_other)).then_some(())
            })
            .await;
        }
        let is_warning = |line: &str| line.contains("nothing listens") && line.contains(&obsolete);
        eventually("the log names the endpoint", || async {
            other.log().lines().any(is_warning).then_some(())
        })
        .await;
    });
}
