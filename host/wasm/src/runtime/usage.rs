//! What a runtime reports to the metrics of its host.

/// The resources in use, for metrics.
pub struct RuntimeUsage {
    /// Slots of the running turns and the idle instances.
    pub instances: usize,
    pub instances_max: usize,
    /// Memory of the running turns and the idle instances.
    pub memory_bytes: usize,
    pub memory_bytes_max: usize,
    /// Memory of the loaded components.
    pub code_bytes: usize,
    pub code_bytes_max: usize,
    /// Component loads since the start, by source.
    pub loads: [(&'static str, u64); 3],
    /// Components that are being compiled or wait for it.
    pub compilations: usize,
    /// Compilations since the start that ended at a limit, or in a crash.
    pub refused: u64,
}
