//! What a runtime reports to the metrics of its host.

/// The resources in use, for metrics.
pub(crate) struct RuntimeUsage {
    /// Slots of the running turns and the idle instances.
    pub(crate) instances: usize,
    pub(crate) instances_max: usize,
    /// Memory of the running turns and the idle instances.
    pub(crate) memory_bytes: usize,
    pub(crate) memory_bytes_max: usize,
    /// Memory of the loaded components.
    pub(crate) code_bytes: usize,
    pub(crate) code_bytes_max: usize,
    /// Component loads since the start, by source.
    pub(crate) loads: [(&'static str, u64); 3],
    /// Components that are being compiled or wait for it.
    pub(crate) compilations: usize,
    /// Compilations since the start that ended at a limit, or in a crash.
    pub(crate) refused: u64,
}
