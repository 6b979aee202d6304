//! Metrics of the mesh.

use std::fmt;

use crate::mesh::Mesh;
use oprc_telemetry::metrics::{Encoder, MetricSource};
use oprc_types::catalog::{BackupTimes, Redundancy};

impl MetricSource for Mesh {
    fn encode(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let directory = self.directory();
        let load = self.load();
        let hosts = directory.live_nodes();
        encoder.gauge(
            "oprc_mesh_hosts",
            "Live hosts that this process sees.",
            hosts.len(),
        )?;
        encode_redundancy(directory.redundancy(), encoder)?;
        encode_backups(directory.last_known_catalog().backup_times(), encoder)?;
        encoder.gauge(
            "oprc_mesh_catalog_revision",
            "Catalog revision that this process knows.",
            directory.catalog().revision,
        )?;
        encoder.gauge(
            "oprc_mesh_calls_pending",
            "Calls to other processes that wait for a response.",
            load.calls,
        )?;
        encoder.gauge(
            "oprc_mesh_send_queue_messages",
            "Network messages that wait to be sent.",
            load.queues.messages,
        )?;
        encoder.gauge(
            "oprc_mesh_send_queue_bytes",
            "Size of these messages.",
            load.queues.bytes,
        )?;
        encoder.counter(
            "oprc_mesh_send_queue_refused",
            "Network messages that were rejected because a send queue was full.",
            load.queues.rejected,
        )?;
        encoder.counter(
            "oprc_mesh_frames_retransmitted",
            "Frames that were sent again because their receiver had missed one.",
            load.queues.retransmitted,
        )
    }
}

fn encode_backups(times: BackupTimes, encoder: &mut Encoder<'_>) -> fmt::Result {
    let kinds = [("backup", times.backup_ms), ("archive", times.archive_ms)];
    encoder.gauges(
        "oprc_mesh_last_backup_timestamp_seconds",
        "Unix time of the last stored backup or segment of the archive; 0 for never.",
        kinds.map(|(kind, ms)| ([("kind", kind)], ms / 1_000)),
    )
}

/// Gateways report this too, so the alerts also fire if no host is left to report it.
fn encode_redundancy(redundancy: Redundancy, encoder: &mut Encoder<'_>) -> fmt::Result {
    encoder.gauge(
        "oprc_mesh_spare_hosts",
        "Further hosts that can be lost so that all partitions still accept writes.",
        redundancy.spare_hosts,
    )?;
    let risks = [
        ("no-majority", redundancy.without_majority),
        ("no-spare", redundancy.without_spare),
        ("one-copy", redundancy.with_one_copy),
    ];
    let risks = risks.map(|(risk, partitions)| ([("risk", risk)], partitions));
    encoder.gauges(
        "oprc_mesh_partitions_at_risk",
        "Partitions that lack hosts, by the risk.",
        risks,
    )
}
