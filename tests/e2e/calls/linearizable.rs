//! Concurrent reads, additions and compare-and-sets are linearizable, by every access path.

use oprc_tests::{Registers, Server, both, seed};

both!(history_is_linearizable);

async fn history_is_linearizable(server: Server) {
    let mut rng = seed::rng("history_is_linearizable");
    let registers = Registers::open(&server, 3).await.pause_ms_max(0);
    let load = registers.load(&[server.http()], 16, &mut rng).await;
    registers.progress(3_000).await;
    load.stop().await;
    registers.check().await;
}
