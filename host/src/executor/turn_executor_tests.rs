//! The backoff of a turn that had to abort.

use super::*;

#[test]
fn pause_grows_up_to_its_limit() {
    for (nth, longest) in [(1, 2), (5, 32), (6, 64), (7, 64), (u32::MAX, 64)] {
        assert_eq!(
            pause(nth, u64::MAX),
            Duration::from_millis(longest),
            "{nth}"
        );
        assert_eq!(pause(nth, 0), Duration::from_millis(1), "{nth}");
    }
}
