//! Runs queries without an index beside the tasks that serve calls.
//!
//! Such a scan reads up to a thousand objects without yielding, and a guest can repeat it in a loop. So scans get a few threads
//! of their own, which classes share.

use oprc_odgm::OdgmError;
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use tokio::time::{Instant, timeout_at};

use crate::fairness::{FairPool, Shareholder};

/// Scans that a host runs at the same time. One class gets half of them.
const SCANS_MAX: usize = 2;

/// The places for scans on a host.
pub(crate) struct ScanPool(FairPool);

impl Default for ScanPool {
    fn default() -> Self {
        Self(FairPool::new(SCANS_MAX))
    }
}

impl ScanPool {
    /// Runs `scan` on another thread, as soon as the scanned class may have a place.
    ///
    /// # Errors
    /// `overloaded` if there is no place before the deadline; what `scan` fails with.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        catalog: &CatalogView,
        class: &str,
        deadline: Instant,
        scan: impl FnOnce() -> Result<T, OdgmError> + Send + 'static,
    ) -> Result<T, Problem> {
        let class = ClassName::parse(class)?;
        let holder = Shareholder::find(catalog, &class);
        let place = timeout_at(deadline, self.0.wait(&holder))
            .await
            .map_err(|_| {
                Problem::new(
                    Code::Overloaded,
                    format!("too many queries scan {class} without an index"),
                )
                .hint("declare an index for the query in the manifest")
                .with_execution(Execution::NotRun)
            })?;
        // The thread keeps the place, because it goes on if the caller gives up.
        let scanned = tokio::task::spawn_blocking(move || {
            let _place = place;
            scan()
        });
        let failed =
            |error| Problem::new(Code::Internal, format!("a scan of {class} failed: {error}"));
        Ok(scanned.await.map_err(failed)??)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use oprc_types::catalog::{Class, ClassSettings};
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn abandoned_scan_keeps_its_place_and_leaves_one_for_other_teams() {
        let class = |name: &str, team| Class {
            name: name.to_owned(),
            settings: ClassSettings::of_team(team),
            ..Class::default()
        };
        let catalog = CatalogView {
            classes: [
                class("Blue", "Blue*"),
                class("Red1", "Red*"),
                class("Red2", "Red*"),
            ]
            .into(),
            ..CatalogView::default()
        };
        let pool = ScanPool::default();
        let far = Instant::now() + Duration::from_mins(1);
        let (finish, end) = mpsc::channel::<()>();
        let (announce, started) = oneshot::channel();
        let long = pool.run(&catalog, "Red1", far, move || {
            announce.send(()).unwrap();
            Ok(end.recv().is_ok())
        });
        tokio::select! {
            _ = long => panic!("the scan has not finished"),
            _ = started => {}
        }
        let second = pool.run(&catalog, "Red2", Instant::now(), || Ok(2)).await;
        assert_eq!(second.unwrap_err().kind(), Code::Overloaded);
        assert_eq!(pool.run(&catalog, "Blue", far, || Ok(3)).await.unwrap(), 3);
        finish.send(()).unwrap();
        assert_eq!(pool.run(&catalog, "Red2", far, || Ok(4)).await.unwrap(), 4);
    }
}
