//! Which settings of classes all hosts of the cluster know. An older host would ignore the others.

use super::settings::{ClassSettings, Colocation};
use super::view::CatalogView;
use crate::error::{Code, Execution, Problem};

/// The version of log entries that has commits which take effect together; see [`CatalogView::log_version`].
pub const LINKED_COMMITS_VERSION: u32 = 2;
/// The version of log entries whose hosts know [`super::ClassAccess`].
pub const CLASS_ACCESS_VERSION: u32 = 5;
/// The version of log entries whose hosts know which atomic methods may call a class.
pub const ATOMIC_CALLERS_VERSION: u32 = 8;
/// The version of log entries whose hosts know [`super::ConfigEntry`].
pub const CLASS_CONFIG_VERSION: u32 = 8;
/// The version of log entries that has indexes of objects.
pub const INDEXES_VERSION: u32 = 8;
/// The version of log entries whose hosts delete objects after [`ClassSettings::expire_after_hours`].
pub const OBJECT_EXPIRY_VERSION: u32 = 8;
/// The version of log entries that has runs of schedules.
pub const SCHEDULES_VERSION: u32 = 8;
/// The version of log entries whose hosts know [`super::SocketMethods`].
pub const SOCKETS_VERSION: u32 = 8;
/// The version of log entries whose hosts know [`super::Suspension`].
pub const SUSPENSIONS_VERSION: u32 = 8;
/// The version of log entries whose hosts know [`crate::limits::UPLOAD_MIB`].
const UPLOADS_VERSION: u32 = 8;
/// The version of log entries whose hosts know [`ClassSettings::deterministic`].
pub const DETERMINISTIC_VERSION: u32 = 11;
/// The version of log entries whose hosts know [`super::SocketMethods::allows_without_read`].
const NEEDS_READ_VERSION: u32 = 13;
/// The version of log entries whose hosts know [`ClassSettings::public_methods`] and [`ClassSettings::public_functions`].
pub(super) const PUBLIC_METHODS_VERSION: u32 = 14;

impl CatalogView {
    /// Checks that every host knows the settings of a class.
    ///
    /// # Errors
    /// `unavailable` until all hosts are upgraded.
    pub fn check_settings(&self, settings: &ClassSettings) -> Result<(), Problem> {
        let needs_linked_commits =
            !settings.atomic.is_empty() || settings.colocate() != Colocation::None;
        if needs_linked_commits {
            self.check_version(
                LINKED_COMMITS_VERSION,
                "for the settings `atomic` and `colocate`",
            )?;
        }
        if let Some(access) = &settings.access {
            self.check_version(
                CLASS_ACCESS_VERSION,
                "to limit which classes a class may use",
            )?;
            if access.limits_atomic_calls() {
                self.check_version(
                    ATOMIC_CALLERS_VERSION,
                    "to limit which atomic methods may call a class",
                )?;
            }
        }
        if !settings.indexes.is_empty() {
            self.check_version(INDEXES_VERSION, "for indexes")?;
        }
        if settings.expire_after_hours > 0 {
            self.check_version(OBJECT_EXPIRY_VERSION, "to delete objects after a time")?;
        }
        if !settings.schedules.is_empty() {
            self.check_version(SCHEDULES_VERSION, "for schedules")?;
        }
        if let Some(socket) = &settings.socket {
            self.check_version(SOCKETS_VERSION, "for WebSockets of objects")?;
            if socket.allows_without_read {
                self.check_version(NEEDS_READ_VERSION, "for the setting `needs_read`")?;
            }
        }
        if settings.limits.upload_mib > 0 {
            self.check_version(UPLOADS_VERSION, "for uploads")?;
        }
        if !settings.deterministic.is_empty() {
            self.check_version(DETERMINISTIC_VERSION, "for the setting `deterministic`")?;
        }
        if settings.public_methods.is_some() || !settings.public_functions.is_empty() {
            self.check_version(
                PUBLIC_METHODS_VERSION,
                "for the settings `allow.methods` and `allow.functions`",
            )?;
        }
        if settings.config.is_empty() {
            Ok(())
        } else {
            self.check_class_config()
        }
    }

    /// Checks that every host knows the configuration of classes.
    ///
    /// # Errors
    /// `unavailable` until all hosts are upgraded.
    pub fn check_class_config(&self) -> Result<(), Problem> {
        self.check_version(CLASS_CONFIG_VERSION, "for the configuration of classes")
    }

    /// Checks that every host knows read-only classes and quarantined methods.
    ///
    /// # Errors
    /// `unavailable` until all hosts are upgraded.
    pub fn check_suspensions(&self) -> Result<(), Problem> {
        self.check_version(
            SUSPENSIONS_VERSION,
            "for read-only classes and quarantined methods",
        )
    }

    fn check_version(&self, needed: u32, purpose: &str) -> Result<(), Problem> {
        if self.log_version() >= needed {
            return Ok(());
        }
        let detail = format!("some hosts of the cluster are too old {purpose}");
        Err(Problem::new(Code::Unavailable, detail)
            .with_execution(Execution::NotRun)
            .hint("upgrade all hosts, and remove those that will not return (oprc node drain, then remove)"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{ClassPatterns, ClassReach};
    use crate::catalog::{
        ClassAccess, ClassLimits, ConfigEntry, Index, Node, Schedule, SocketMethods,
    };

    /// Settings, each with the first log version that supports it.
    fn settings_with_first_versions() -> Vec<(ClassSettings, u32)> {
        let none = ClassSettings::default;
        let with_access = |access| ClassSettings {
            access: Some(access),
            ..none()
        };
        let reach = |deployable| {
            Some(ClassReach {
                deployable,
                ..ClassReach::default()
            })
        };
        let patterns = || Some(ClassPatterns::default());
        let access = ClassAccess::default;
        vec![
            (
                ClassSettings {
                    atomic: vec!["transfer".into()],
                    ..none()
                },
                LINKED_COMMITS_VERSION,
            ),
            (
                ClassSettings {
                    colocate: Colocation::Prefix as i32,
                    ..none()
                },
                LINKED_COMMITS_VERSION,
            ),
            (
                with_access(ClassAccess {
                    reach: reach(None),
                    ..access()
                }),
                CLASS_ACCESS_VERSION,
            ),
            (
                with_access(ClassAccess {
                    reach: reach(patterns()),
                    ..access()
                }),
                ATOMIC_CALLERS_VERSION,
            ),
            (
                with_access(ClassAccess {
                    atomic_callers: patterns(),
                    ..access()
                }),
                ATOMIC_CALLERS_VERSION,
            ),
            (
                ClassSettings {
                    config: vec![ConfigEntry::default()],
                    ..none()
                },
                CLASS_CONFIG_VERSION,
            ),
            (
                ClassSettings {
                    indexes: vec![Index::default()],
                    ..none()
                },
                INDEXES_VERSION,
            ),
            (
                ClassSettings {
                    expire_after_hours: 1,
                    ..none()
                },
                OBJECT_EXPIRY_VERSION,
            ),
            (
                ClassSettings {
                    schedules: vec![Schedule::default()],
                    ..none()
                },
                SCHEDULES_VERSION,
            ),
            (
                ClassSettings {
                    socket: Some(SocketMethods::default()),
                    ..none()
                },
                SOCKETS_VERSION,
            ),
            (
                ClassSettings {
                    limits: ClassLimits {
                        upload_mib: 1,
                        ..ClassLimits::default()
                    },
                    ..none()
                },
                UPLOADS_VERSION,
            ),
        ]
    }

    #[test]
    fn settings_that_an_old_host_ignores_are_refused() {
        let view = |log_version| CatalogView {
            nodes: vec![Node {
                log_version,
                ..Node::default()
            }],
            ..CatalogView::default()
        };
        let deterministic = ClassSettings {
            deterministic: vec!["transfer".into()],
            ..ClassSettings::default()
        };
        let mut cases = settings_with_first_versions();
        let public = ClassSettings {
            public_functions: vec!["quote".into()],
            ..ClassSettings::default()
        };
        cases.push((public, PUBLIC_METHODS_VERSION));
        cases.push((deterministic, DETERMINISTIC_VERSION));
        let without_read = ClassSettings {
            socket: Some(SocketMethods {
                allows_without_read: true,
                ..SocketMethods::default()
            }),
            ..ClassSettings::default()
        };
        cases.push((without_read, NEEDS_READ_VERSION));
        for (settings, version) in cases {
            assert!(
                view(version).check_settings(&settings).is_ok(),
                "{settings:?}"
            );
            assert!(
                view(version - 1).check_settings(&settings).is_err(),
                "{settings:?}"
            );
        }
        assert!(view(0).check_settings(&ClassSettings::default()).is_ok());
        assert!(view(SUSPENSIONS_VERSION).check_suspensions().is_ok());
        assert!(view(SUSPENSIONS_VERSION - 1).check_suspensions().is_err());
    }
}
