//! The size of the native stack of a guest, and an estimate of how much of it is resident.

use oprc_types::limits::MIB;

/// The native stack of a guest. Its end is a trap.
///
/// An interpreter throws an exception at the end of its other stack, which is in linear memory, so
/// that one must end first. JavaScript has 1 MiB there. For each byte of it, its calls need
/// about four on the native stack, and its parser of JSON more than eight.
pub(crate) const GUEST_STACK_BYTES: usize = 16 * MIB;

/// The greatest depth at which an instance was seen. The pages of a stack stay resident until the
/// guest returns.
///
/// The engine does not report the depth. But its callbacks run on the stack of the guest, so the
/// address of a local variable shows it. A recursion that returns between two callbacks is missed.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct StackUse {
    /// The highest known address of the current stack, which grows down.
    top: usize,
    pub(super) bytes: usize,
}

impl StackUse {
    /// Notes the depth of the caller, which must run on a stack of the guest.
    pub(super) fn sample(&mut self) {
        let local = 0_u8;
        self.note(std::ptr::from_ref(&local).addr());
    }

    fn note(&mut self, address: usize) {
        match self.top.checked_sub(address) {
            Some(depth) if depth <= GUEST_STACK_BYTES => self.bytes = self.bytes.max(depth),
            // The first sample, or the guest now runs on another stack.
            _ => self.top = address,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greatest_depth_counts_but_not_the_distance_between_stacks() {
        let mut stack = StackUse::default();
        for mib in [100, 97, 99, 200, 198, 50, 49] {
            stack.note(mib * MIB);
        }
        assert_eq!(stack.bytes, 3 * MIB);
    }
}
