//! Joining the mesh: beside many Zenoh clients, and what the log, the status and the doctor say if
//! the endpoints of `--join` do not work.

use std::path::Path;

use oprc_tests::{Cli, Process, eventually, free_port, run};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::streams::idle_sockets::raise_file_limit;

fn spawn(folder: &Path, name: &str, line: &str) -> Process {
    let args: Vec<_> = line.split(' ').map(str::to_owned).collect();
    Process::spawn(name, &args, &folder.join(format!("{name}.log")))
}

#[test]
#[ignore = "merge: takes seconds of processor time"]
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

/// Sends one message of Zenoh's handshake, and returns the response.
async fn exchange(link: &mut TcpStream, message: &[u8]) -> Vec<u8> {
    let length = u16::try_from(message.len()).unwrap().to_le_bytes();
    link.write_all(&[&length, message].concat()).await.unwrap();
    let mut response = vec![0; link.read_u16_le().await.unwrap().into()];
    link.read_exact(&mut response).await.unwrap();
    response
}

/// Opens the link of an idle Zenoh client, which costs far less than a session of the library.
async fn idle_client(address: &str, id: u16) -> TcpStream {
    /// `InitSyn` of protocol version 9, from a client with an id of three bytes.
    const INIT_SYN: [u8; 3] = [0x01, 0x09, 0x22];
    /// `OpenSyn` with a lease of 600 s and the first sequence number 0.
    const OPEN_SYN: [u8; 4] = [0x42, 0xd8, 0x04, 0x00];
    const OPEN_ACK: u8 = 0x22;
    const HAS_SIZES: u8 = 0x40;

    let mut link = TcpStream::connect(address).await.unwrap();
    let init = [&INIT_SYN[..], &id.to_le_bytes(), &[1]].concat();
    let ack = exchange(&mut link, &init).await;
    // The cookie follows the id and the sizes, and begins with its length in LEB128.
    let sizes = if ack[0] & HAS_SIZES == 0 { 0 } else { 3 };
    let cookie = &ack[4 + usize::from(ack[2] >> 4) + sizes..];
    let length = match usize::from(cookie[0]) {
        short @ ..0x80 => 1 + short,
        low => 2 + (low - 0x80) + (usize::from(cookie[1]) << 7),
    };
    let opened = exchange(&mut link, &[&OPEN_SYN, &cookie[..length]].concat()).await;
    assert_eq!(opened[0] & 0x3f, OPEN_ACK, "client {id} is refused");
    link
}

#[test]
fn gateway_joins_a_host_with_a_thousand_zenoh_clients() {
    assert!(
        raise_file_limit() >= 4_096,
        "the test needs more open files"
    );
    run(async {
        let temp = tempfile::tempdir().unwrap();
        let folder = temp.path();
        let [mesh, listen] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        let data = folder.join("data");
        let line = format!(
            "host --data-dir {} --mesh-listen tcp/{mesh}",
            data.display()
        );
        let host = spawn(folder, "host", &line);
        eventually("the host is ready", || async {
            host.log().contains("the host is ready").then_some(())
        })
        .await;
        let mut clients = Vec::new();
        for id in 0..1_000 {
            clients.push(idle_client(&mesh, id).await);
        }

        let line = format!("gateway --listen {listen} --join tcp/{mesh}");
        let _gateway = spawn(folder, "gateway", &line);
        let server = format!("http://{listen}");
        eventually("the gateway is ready", || async {
            let ready = Cli::run(&["ready", "--server", &server], folder, &[], None).await;
            (ready.code == 0).then_some(())
        })
        .await;
        drop(clients);
    });
}
