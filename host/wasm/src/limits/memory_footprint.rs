//! The memory that a component needs besides its linear memories and tables: its machine code, and its handles.
//!
//! The engine allocates this memory without asking a limiter, so the number of handles has a fixed limit.

/// Handles of resources that the instances of one turn may hold at the same time.
pub(crate) const HANDLES_MAX: usize = 16_000;
/// Entries in the async engine's table of one turn. A timer or a request takes one, a stream or a future three.
pub(crate) const ASYNC_ITEMS_MAX: usize = 4_096;

/// What the host must know about machine code before it loads it. The compiler appends it to the code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Footprint {
    /// Bytes of the machine code and its data.
    pub(crate) loaded_bytes: usize,
    /// The code is for the async engine.
    pub(crate) is_async: bool,
}

impl Footprint {
    /// The size of [`Self::to_bytes`].
    pub(crate) const BYTES: usize = 16;

    /// Encodes each field with 64 bits, in little-endian order.
    pub(crate) fn to_bytes(self) -> Vec<u8> {
        [u64::from(self.is_async), self.loaded_bytes as u64]
            .map(u64::to_le_bytes)
            .concat()
    }

    /// Decodes the footprint at the end of `bytes`. Returns `None` if they are too short.
    pub(crate) fn from_end(bytes: &[u8]) -> Option<Self> {
        let (rest, loaded) = bytes.split_last_chunk()?;
        let is_async = rest.last_chunk()?;
        Some(Self {
            loaded_bytes: usize::try_from(u64::from_le_bytes(*loaded)).ok()?,
            is_async: u64::from_le_bytes(*is_async) != 0,
        })
    }
}
