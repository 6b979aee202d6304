//! Memory for the stored calls that a host loads by itself: messages, and held turns that run again. No gateway limits these.

use futures::FutureExt as _;
use oprc_types::limits::{KIB, MIB};

use super::class_share_pool::{FairPool, Share};
use super::shareholder::Shareholder;

/// Size of the loaded calls of all classes. Half of it can be of one class or team.
const POOL_BYTES: usize = 256 * MIB;
/// A larger call counts with this size, so that it can run at all.
const COUNTED_BYTES_MAX: usize = POOL_BYTES / 4;
/// Calls up to this size do not count. The places limit their number.
const SMALL_BYTES_MAX: usize = 64 * KIB;

/// Memory that classes share. Clones share it too.
#[derive(Debug, Clone)]
pub(crate) struct PayloadMemory(FairPool);

impl PayloadMemory {
    pub(crate) fn new() -> Self {
        Self(FairPool::new(POOL_BYTES))
    }

    /// Takes the memory for a call of this size as soon as the class may have it. A small call needs none.
    pub(crate) async fn wait(&self, holder: &Shareholder, bytes: usize) -> Option<Share> {
        if bytes <= SMALL_BYTES_MAX {
            return None;
        }
        Some(self.0.wait_for(holder, bytes.min(COUNTED_BYTES_MAX)).await)
    }

    /// Loads a call, and takes the memory for it. Only a loaded call has a known size. So if the class must wait, the call is
    /// dropped, and loaded again afterwards. Returns `None` if `load` does.
    ///
    /// # Errors
    /// Those of `load`.
    pub(crate) async fn load<T, E>(
        &self,
        holder: &Shareholder,
        load: impl Fn() -> Result<Option<T>, E>,
        bytes_of: impl Fn(&T) -> usize,
    ) -> Result<Option<(T, Option<Share>)>, E> {
        let bytes = {
            let Some(call) = load()? else {
                return Ok(None);
            };
            let bytes = bytes_of(&call);
            if let Some(memory) = self.wait(holder, bytes).now_or_never() {
                return Ok(Some((call, memory)));
            }
            bytes
        };
        let memory = self.wait(holder, bytes).await;
        Ok(load()?.map(|call| (call, memory)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn call_beyond_the_share_waits_without_its_payload() {
        let memory = PayloadMemory::new();
        let red = Shareholder::class("Red");
        let take = |holder, bytes| memory.wait(holder, bytes).now_or_never();
        let first = take(&red, COUNTED_BYTES_MAX).unwrap();
        let _second = take(&red, usize::MAX).unwrap();
        assert!(take(&red, SMALL_BYTES_MAX).is_some());
        assert!(take(&red, SMALL_BYTES_MAX + 1).is_none());

        let payload = Arc::new(());
        let stored = || Ok::<_, ()>(Some(payload.clone()));
        let mut waiting = pin!(memory.load(&red, stored, |_| 16 * MIB));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert_eq!(Arc::strong_count(&payload), 1);
        let blue = Shareholder::class("Blue");
        assert!(
            memory
                .load(&blue, stored, |_| 16 * MIB)
                .now_or_never()
                .is_some()
        );

        drop(first);
        let (_call, share) = waiting.now_or_never().unwrap().unwrap().unwrap();
        assert_eq!(share.unwrap().units(), 16 * MIB);
    }
}
