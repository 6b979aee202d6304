//! Since when the schedules of a class have their times.

use oprc_types::catalog::{Class, ClassSettings};

/// The start of each schedule in `settings`, which replace those of `before` at `now_ms`. A
/// schedule that exists with the same times continues, so that a deployment makes it neither miss
/// nor repeat a time.
pub(super) fn schedule_starts(
    before: Option<&Class>,
    settings: &ClassSettings,
    now_ms: u64,
) -> Vec<u64> {
    let earlier = || {
        before.into_iter().flat_map(|class| {
            class
                .settings
                .schedules
                .iter()
                .zip(&class.schedule_starts_ms)
        })
    };
    let start = |schedule| {
        let same = earlier().find(|(earlier, _)| earlier.continues(schedule));
        same.map_or(now_ms, |(_, start_ms)| *start_ms)
    };
    settings.schedules.iter().map(start).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::Schedule;

    use super::super::test_catalog::TestCatalog;
    use super::*;
    use crate::catalog::records::{
        CanaryRecord, CatalogCommand, DeployRecord, PromoteRecord, RemoveRecord, RollbackRecord,
    };

    fn schedule(name: &str, cron: &str) -> Schedule {
        Schedule {
            name: name.into(),
            cron: cron.into(),
            ..Schedule::default()
        }
    }

    fn record(schedules: &[Schedule], deployed_at_ms: u64) -> DeployRecord {
        let settings = ClassSettings {
            schedules: schedules.to_vec(),
            ..ClassSettings::default()
        };
        DeployRecord {
            class: "A".into(),
            settings,
            deployed_at_ms,
            ..DeployRecord::default()
        }
    }

    fn starts(catalog: &TestCatalog) -> Vec<u64> {
        catalog
            .view()
            .class("A")
            .unwrap()
            .schedule_starts_ms
            .clone()
    }

    #[test]
    fn only_new_and_changed_schedules_start_with_a_deployment() {
        let mut catalog = TestCatalog::with_nodes(1);
        let mut deploy = |schedules: &[Schedule], at_ms| {
            catalog
                .run(&CatalogCommand::Deploy(record(schedules, at_ms)))
                .unwrap();
            starts(&catalog)
        };
        assert_eq!(
            deploy(&[schedule("a", "1"), schedule("b", "1")], 10),
            [10, 10]
        );
        assert_eq!(
            deploy(&[schedule("a", "1"), schedule("b", "1")], 20),
            [10, 10],
            "an unchanged class"
        );
        let other_method = Schedule {
            method: "m".into(),
            ..schedule("a", "1")
        };
        assert_eq!(
            deploy(&[schedule("c", "1"), other_method, schedule("b", "2")], 30),
            [30, 10, 30]
        );
        assert!(deploy(&[], 40).is_empty());
        assert_eq!(
            deploy(&[schedule("a", "1")], 50),
            [50],
            "it was removed meanwhile"
        );
    }

    #[test]
    fn rollbacks_promotions_and_removals_start_schedules() {
        let mut catalog = TestCatalog::with_nodes(1);
        catalog
            .run(&CatalogCommand::Deploy(record(
                &[schedule("a", "1"), schedule("b", "1")],
                10,
            )))
            .unwrap();
        let canary = CanaryRecord {
            deploy: record(&[schedule("a", "1"), schedule("b", "2")], 20),
            share: 10,
        };
        catalog.run(&CatalogCommand::Canary(canary)).unwrap();
        assert_eq!(starts(&catalog), [10, 10], "those of the canary do not run");
        catalog
            .run(&CatalogCommand::Promote(PromoteRecord {
                class: "A".into(),
                at_ms: 30,
                scopes: Vec::new(),
            }))
            .unwrap();
        assert_eq!(starts(&catalog), [10, 30]);
        let rollback = RollbackRecord {
            class: "A".into(),
            to: 0,
            at_ms: 40,
        };
        catalog.run(&CatalogCommand::Rollback(rollback)).unwrap();
        assert_eq!(starts(&catalog), [10, 40]);
        catalog
            .run(&CatalogCommand::Remove(RemoveRecord {
                class: "A".into(),
                purge: false,
                keeps_suspended: false,
                drained_at: None,
            }))
            .unwrap();
        catalog
            .run(&CatalogCommand::Deploy(record(&[schedule("a", "1")], 50)))
            .unwrap();
        assert_eq!(starts(&catalog), [50]);
    }
}
