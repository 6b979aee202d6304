//! Limits the reads and calls that the guests of a team have on other hosts at once.
//!
//! No budget of processor time sees the work of the mesh, so looping guests could otherwise fill its queues. Each team has a
//! window of its own: in a shared one, the slow or large requests of one team would delay each request of the others.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use oprc_types::access::Team;
use oprc_types::limits::KIB;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::threads::runtime_threads;

/// The size of a window, for each runtime thread.
const UNITS_PER_THREAD: usize = 32;
/// A request takes one unit, and another one for each such part.
const UNIT_BYTES: usize = 32 * KIB;
/// A request leaves its window after this time. So slow calls, chains of calls and a failed host do not stop other requests.
const LEASE: Duration = Duration::from_millis(20);

/// The windows of teams. Adding one removes those without requests.
pub(crate) struct RequestWindows {
    units: usize,
    windows: Mutex<HashMap<Team, Arc<Semaphore>>>,
}

impl RequestWindows {
    pub(crate) fn new() -> Self {
        Self {
            units: UNITS_PER_THREAD * runtime_threads(),
            windows: Mutex::default(),
        }
    }

    /// Starts a `request` of `bytes` when the window of `team` has room. Without a team, it starts at once.
    ///
    /// Run the future in a task: it keeps its units while it is not polled.
    pub(crate) fn send<F: Future>(
        &self,
        team: Option<Team>,
        bytes: usize,
        request: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let units = (1 + bytes / UNIT_BYTES).min(self.units) as u32;
        let window = team.map(|team| self.window(team));
        let mut request = Box::pin(request); // otherwise the future would have two copies
        async move {
            if let Some(window) = window {
                let _permit = window.acquire_many_owned(units).await;
                if let Ok(answer) = timeout(LEASE, &mut request).await {
                    return answer;
                }
            }
            request.await
        }
    }

    fn window(&self, team: Team) -> Arc<Semaphore> {
        let mut windows = self.windows.lock();
        if !windows.contains_key(&team) {
            windows.retain(|_, window| Arc::strong_count(window) > 1);
        }
        let new = || Arc::new(Semaphore::new(self.units));
        windows.entry(team).or_insert_with(new).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;
    use oprc_types::catalog::ClassSettings;

    use super::*;

    fn team(classes: &str) -> Option<Team> {
        ClassSettings::of_team(classes).team()
    }

    fn has_room(windows: &RequestWindows, team: Option<Team>) -> bool {
        windows.send(team, 0, ready(())).now_or_never().is_some()
    }

    /// Starts a request that gets no answer.
    fn start(windows: &RequestWindows, bytes: usize) -> impl Future<Output = ()> + Unpin + use<> {
        let mut request = Box::pin(windows.send(team("Red*"), bytes, pending()));
        assert!((&mut request).now_or_never().is_none());
        request
    }

    #[tokio::test]
    async fn request_past_the_window_waits_for_the_end_of_another() {
        let windows = RequestWindows::new();
        let _large = start(&windows, (windows.units - 1) * UNIT_BYTES - 1);
        assert!(has_room(&windows, team("Red*")));
        let last = start(&windows, 0);
        assert!(!has_room(&windows, team("Red*")));
        drop(last);
        assert!(has_room(&windows, team("Red*")));
    }

    #[tokio::test]
    async fn full_window_of_a_team_does_not_delay_others() {
        let windows = RequestWindows::new();
        let _oversized = start(&windows, usize::MAX);
        let teams = [team("Red*"), team("Blue*"), None];
        assert_eq!(
            teams.map(|team| has_room(&windows, team)),
            [false, true, true]
        );
    }

    #[tokio::test]
    async fn slow_request_leaves_the_window_after_its_lease() {
        let windows = RequestWindows::new();
        let mut slow = start(&windows, usize::MAX);
        assert!(timeout(2 * LEASE, &mut slow).await.is_err());
        assert!(has_room(&windows, team("Red*")));
    }
}
