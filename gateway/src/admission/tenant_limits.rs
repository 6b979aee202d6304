//! Limits of the tenants that share a gateway: callers or classes. Each has its own rate and concurrency
//! limits, and none may use the fair share of another. In the share of a class, each other team counts as one tenant.
//! In the share of a key, so do all subjects of JWTs.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use oprc_types::access::{KEY_CALLER_PREFIX, Team};
use oprc_types::rate_limits::RateLimits;
use parking_lot::RwLock;

use super::rate_limiter::RateLimiter;
use crate::fair_share;
use crate::subject_shares::is_subject;

/// For this time after a rejection, a tenant counts as wanting more than it has.
const UNSATISFIED_MS: u64 = 1_000;
/// A tenant is removed after this time without requests, but not before its burst has refilled.
const IDLE_MS_MAX: u64 = 60_000;
/// Minimum time between two removals of idle tenants.
const CLEANUP_INTERVAL_MS: u64 = 10_000;
/// Maximum of tenants with limits of their own; further ones share the entry [`OVERFLOW`]. API keys never share it, because
/// their rates differ. The catalog limits their number. Subjects of JWTs in it have only its fair share.
const TENANTS_MAX: usize = 10_000;
const OVERFLOW: &str = "";
/// The team of all subjects of JWTs. No real team has this number.
const SUBJECTS_TEAM: u64 = 1;

/// The tenants of one kind.
pub(super) struct TenantLimits {
    tenants: RwLock<HashMap<Arc<str>, Arc<Tenant>>>,
    next_cleanup_ms: AtomicU64,
}

#[derive(Default)]
struct Tenant {
    /// The entry is shared by subjects of JWTs. Together they would use up the limits that are meant for one.
    has_many_subjects: bool,
    /// The number of the team of a class, or [`SUBJECTS_TEAM`]; 0 without one.
    team: AtomicU64,
    in_progress: AtomicUsize,
    last_request_ms: AtomicU64,
    /// Time of the last rejection plus one; 0 if there was none.
    last_rejection_ms: AtomicU64,
    rate_limiter: RateLimiter,
}

/// An admitted request of a tenant, which ends when this is dropped.
pub(super) struct TenantPermit(Arc<Tenant>);

impl Drop for TenantPermit {
    fn drop(&mut self) {
        self.0.in_progress.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The capacity that all tenants share.
#[derive(Debug, Clone, Copy)]
pub(super) struct Capacity {
    pub(super) in_use: usize,
    pub(super) total: usize,
}

/// Which limit a tenant has reached.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LimitReached {
    /// Calls per second; the next one is permitted after this time.
    Rate(Duration),
    /// Concurrent calls.
    Concurrency,
    /// The fair share of the capacity.
    Share(usize),
}

impl TenantLimits {
    pub(super) fn new() -> Self {
        Self {
            tenants: RwLock::default(),
            next_cleanup_ms: AtomicU64::new(CLEANUP_INTERVAL_MS),
        }
    }

    /// Admits a request of the tenant `name`. Only a class can have a `team`.
    ///
    /// # Errors
    /// [`LimitReached`]. A rejected request does not count against the rate.
    pub(super) fn admit(
        &self,
        name: &str,
        team: Option<Team>,
        rates: &RateLimits,
        capacity: Capacity,
        now_ms: u64,
    ) -> Result<TenantPermit, LimitReached> {
        let tenant = self.record_request(name, team, now_ms);
        let in_progress = tenant.in_progress.fetch_add(1, Ordering::Relaxed);
        let permit = TenantPermit(tenant);
        let tenant = &*permit.0;
        let rates = if tenant.has_many_subjects {
            RateLimits::default()
        } else {
            *rates
        };
        if rates.concurrency > 0 && in_progress as u64 >= rates.concurrency {
            return Err(LimitReached::Concurrency);
        }
        if fair_share::is_crowded(capacity.in_use, capacity.total) {
            let share = self.share(tenant, in_progress, capacity.total, now_ms);
            if in_progress >= share {
                tenant
                    .last_rejection_ms
                    .store(now_ms + 1, Ordering::Relaxed);
                return Err(LimitReached::Share(share));
            }
        }
        tenant
            .rate_limiter
            .check(&rates)
            .map_err(LimitReached::Rate)?;
        Ok(permit)
    }

    /// Counts further work of an admitted request against the rate of the caller `name`.
    ///
    /// # Errors
    /// The time until the rate permits it.
    pub(super) fn check_rate(
        &self,
        name: &str,
        rates: &RateLimits,
        now_ms: u64,
    ) -> Result<(), Duration> {
        let tenant = self.record_request(name, None, now_ms);
        if tenant.has_many_subjects {
            return Ok(());
        }
        tenant.rate_limiter.check(rates)
    }

    /// Records that a request of `name` was rejected for lack of capacity, so that other tenants leave it its
    /// share.
    pub(super) fn record_rejection(&self, name: &str, team: Option<Team>, now_ms: u64) {
        let tenant = self.record_request(name, team, now_ms);
        tenant
            .last_rejection_ms
            .store(now_ms + 1, Ordering::Relaxed);
    }

    /// Number of requests of `name` in progress.
    pub(super) fn in_progress(&self, name: &str) -> usize {
        self.tenants
            .read()
            .get(name)
            .map_or(0, |tenant| tenant.in_progress.load(Ordering::Relaxed))
    }

    /// The fair share of a tenant that has `in_progress` requests and wants another one.
    fn share(&self, requesting: &Tenant, in_progress: usize, total: usize, now_ms: u64) -> usize {
        let tenants = self.tenants.read();
        if in_progress < total / tenants.len().max(1) {
            return fair_share::UNLIMITED; // an equal part is always permitted
        }
        let own_team = requesting.team.load(Ordering::Relaxed);
        let mut demands = Vec::new();
        // a team could otherwise shrink the shares of others with further classes
        let mut other_teams: BTreeMap<u64, usize> = BTreeMap::new();
        for tenant in tenants.values() {
            let tenant: &Tenant = tenant;
            let demand = if std::ptr::eq(tenant, requesting) || tenant.is_unsatisfied(now_ms) {
                fair_share::UNLIMITED
            } else {
                tenant.in_progress.load(Ordering::Relaxed)
            };
            if demand == 0 {
                continue;
            }
            let team = tenant.team.load(Ordering::Relaxed);
            if team == 0 || team == own_team {
                demands.push(demand);
            } else {
                let sum = other_teams.entry(team).or_default();
                *sum = sum.saturating_add(demand);
            }
        }
        demands.extend(other_teams.into_values());
        fair_share::max_share(total, &mut demands)
    }

    /// Records the time of a request and the team of its tenant, and returns the tenant.
    fn record_request(&self, name: &str, team: Option<Team>, now_ms: u64) -> Arc<Tenant> {
        let tenant = self.tenant(name, now_ms);
        tenant.last_request_ms.store(now_ms, Ordering::Relaxed);
        if let Some(team) = team {
            tenant.team.store(team.number(), Ordering::Relaxed);
        } else if is_subject(name) {
            tenant.team.store(SUBJECTS_TEAM, Ordering::Relaxed);
        }
        tenant
    }

    fn tenant(&self, name: &str, now_ms: u64) -> Arc<Tenant> {
        if let Some(tenant) = self.tenants.read().get(name) {
            return tenant.clone();
        }
        let mut tenants = self.tenants.write();
        if now_ms >= self.next_cleanup_ms.load(Ordering::Relaxed) {
            tenants.retain(|_, tenant| tenant.is_in_use(now_ms));
            self.next_cleanup_ms
                .store(now_ms + CLEANUP_INTERVAL_MS, Ordering::Relaxed);
        }
        if tenants.len() < TENANTS_MAX || name.starts_with(KEY_CALLER_PREFIX) {
            return tenants.entry(name.into()).or_default().clone();
        }
        let overflow = || {
            Arc::new(Tenant {
                has_many_subjects: is_subject(name),
                ..Tenant::default()
            })
        };
        tenants
            .entry(OVERFLOW.into())
            .or_insert_with(overflow)
            .clone()
    }
}

impl Tenant {
    fn is_unsatisfied(&self, now_ms: u64) -> bool {
        let last_rejection_ms = self.last_rejection_ms.load(Ordering::Relaxed);
        last_rejection_ms > 0 && now_ms < last_rejection_ms + UNSATISFIED_MS
    }

    fn is_in_use(&self, now_ms: u64) -> bool {
        let idle_ms = now_ms.saturating_sub(self.last_request_ms.load(Ordering::Relaxed));
        self.in_progress.load(Ordering::Relaxed) > 0
            || idle_ms < IDLE_MS_MAX.max(self.rate_limiter.refill_ms())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const UNLIMITED: RateLimits = RateLimits {
        calls_per_s: 0,
        burst: 0,
        concurrency: 0,
        payload_kib: 0,
    };

    fn capacity(in_use: usize) -> Capacity {
        Capacity { in_use, total: 100 }
    }

    fn admit(
        limits: &TenantLimits,
        name: &str,
        count: usize,
        in_use: usize,
        now_ms: u64,
    ) -> Vec<TenantPermit> {
        let admit = |_| {
            limits
                .admit(name, None, &UNLIMITED, capacity(in_use), now_ms)
                .ok()
                .unwrap()
        };
        (0..count).map(admit).collect()
    }

    #[test]
    fn tenant_cannot_exceed_its_fair_share_above_half_of_the_capacity() {
        let limits = TenantLimits::new();
        let many = admit(&limits, "a", 90, 50, 0);
        // a single tenant may use everything
        let _more = admit(&limits, "a", 9, 95, 0);
        // after a rejection of another one, each gets half
        limits.record_rejection("b", None, 0);
        assert_eq!(
            limits.admit("a", None, &UNLIMITED, capacity(99), 0).err(),
            Some(LimitReached::Share(50))
        );
        let few = admit(&limits, "b", 49, 99, 0);
        assert_eq!(limits.in_progress("b"), 49);
        drop(many);
        // later, the other one wants no more than it has
        let later_ms = UNSATISFIED_MS + 2;
        drop(few);
        let _b = admit(&limits, "b", 20, 60, later_ms);
        let _a = admit(&limits, "a", 71, 60, later_ms);
        let rejected = limits
            .admit("a", None, &UNLIMITED, capacity(100), later_ms)
            .err();
        assert_eq!(rejected, Some(LimitReached::Share(80)));
    }

    #[test]
    fn team_with_many_classes_counts_as_one_in_the_share_of_another_class() {
        let limits = TenantLimits::new();
        let team = Team::from_number(u64::MAX).unwrap();
        for number in 0..200 {
            let class = format!("Many{number}");
            limits.record_rejection(&class, Some(team), 0);
        }
        let rejection = |class| limits.admit(class, None, &UNLIMITED, capacity(60), 0).err();
        let _half = admit(&limits, "Other", 50, 60, 0);
        assert_eq!(rejection("Other"), Some(LimitReached::Share(50)));
        let _one = admit(&limits, "Many0", 1, 60, 0);
        assert_eq!(rejection("Many0"), Some(LimitReached::Share(1)));
    }

    #[test]
    fn concurrency_limit_applies_to_each_tenant() {
        let limits = TenantLimits::new();
        let two = RateLimits {
            concurrency: 2,
            ..UNLIMITED
        };
        let first = limits.admit("a", None, &two, capacity(0), 0).ok().unwrap();
        let _second = limits.admit("a", None, &two, capacity(0), 0).ok().unwrap();
        assert_eq!(
            limits.admit("a", None, &two, capacity(0), 0).err(),
            Some(LimitReached::Concurrency)
        );
        assert!(
            limits.admit("b", None, &two, capacity(0), 0).is_ok(),
            "another tenant has its own limit"
        );
        drop(first);
        assert!(limits.admit("a", None, &two, capacity(0), 0).is_ok());
        assert_eq!(limits.in_progress("a"), 1);
    }

    #[test]
    fn rate_limit_applies_after_the_burst() {
        let limits = TenantLimits::new();
        let slow = RateLimits {
            calls_per_s: 1,
            burst: 3,
            ..UNLIMITED
        };
        let admit = |rates: &RateLimits| limits.admit("a", None, rates, capacity(0), 0).map(drop);
        for _ in 0..3 {
            assert_eq!(admit(&slow), Ok(()));
        }
        let Err(LimitReached::Rate(wait)) = admit(&slow) else {
            panic!("the burst is used up")
        };
        assert!(
            wait > Duration::ZERO && wait <= Duration::from_secs(1),
            "{wait:?}"
        );
        // a changed limit starts anew
        assert_eq!(
            admit(&RateLimits {
                calls_per_s: 1,
                ..UNLIMITED
            }),
            Ok(())
        );
        assert!(matches!(
            admit(&RateLimits {
                calls_per_s: 1,
                ..UNLIMITED
            }),
            Err(LimitReached::Rate(_))
        ));
        assert_eq!(admit(&UNLIMITED), Ok(()));
    }

    #[test]
    fn idle_tenants_are_removed_once_their_burst_has_refilled() {
        let limits = TenantLimits::new();
        let slow = RateLimits {
            calls_per_s: 1,
            burst: 3_600,
            ..UNLIMITED
        };
        let _permit = limits
            .admit("active", None, &UNLIMITED, capacity(0), 0)
            .ok()
            .unwrap();
        drop(limits.admit("refilling", None, &slow, capacity(0), 0));
        drop(limits.admit("idle", None, &UNLIMITED, capacity(0), 0));
        let is_known = |now_ms| {
            drop(limits.admit(
                &format!("new-{now_ms}"),
                None,
                &UNLIMITED,
                capacity(0),
                now_ms,
            ));
            let tenants = limits.tenants.read();
            ["active", "refilling", "idle"].map(|name| tenants.contains_key(name))
        };
        assert_eq!(is_known(IDLE_MS_MAX - 1), [true; 3]);
        assert_eq!(
            is_known(IDLE_MS_MAX + CLEANUP_INTERVAL_MS),
            [true, true, false]
        );
        assert_eq!(
            is_known(3_600_000 + CLEANUP_INTERVAL_MS),
            [true, false, false]
        );
    }

    #[test]
    fn tenants_beyond_the_maximum_share_one_entry_except_for_api_keys() {
        let limits = TenantLimits::new();
        for number in 0..TENANTS_MAX + 10 {
            drop(limits.admit(&number.to_string(), None, &UNLIMITED, capacity(0), 1));
        }
        assert_eq!(limits.tenants.read().len(), TENANTS_MAX + 1);
        let one = RateLimits {
            concurrency: 1,
            ..UNLIMITED
        };
        let permits = ["key:a", "key:b"].map(|name| limits.admit(name, None, &one, capacity(0), 1));
        assert!(permits.iter().all(Result::is_ok));
    }

    #[test]
    fn subjects_beyond_the_maximum_do_not_use_up_each_others_limits() {
        let limits = TenantLimits::new();
        let one = RateLimits {
            concurrency: 1,
            ..UNLIMITED
        };
        let admit =
            |number: usize| limits.admit(&format!("jwt:{number}"), None, &one, capacity(0), 1);
        let permits: Vec<_> = (0..TENANTS_MAX + 2).map(admit).collect();
        assert!(permits.iter().all(Result::is_ok));
        assert_eq!(
            admit(TENANTS_MAX - 1).err(),
            Some(LimitReached::Concurrency)
        );
    }
}
