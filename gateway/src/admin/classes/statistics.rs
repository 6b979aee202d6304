//! `GET /classes/{class}/statistics`: calls, errors and durations of the methods of a class in the
//! last hour. Each host measures the calls that it runs, and the gateway adds them up.

use std::collections::BTreeMap;
use std::time::Duration;

use oprc_types::access::Action;
use oprc_types::clock::now_ms;
use oprc_types::id::ClassName;
use oprc_types::limits::STATISTICS_INTERVAL_MS;
use oprc_types::wire::{CallInterval, ClassStatistics, ReadStatistics, StorageLimit};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::admin::requests::ask_hosts;
use crate::auth::Permission;
use crate::context::Context;
use crate::error::Result;
use crate::http::{Json, Path};

/// Timeout for the statistics of a host.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The calls of a class's methods in the last hour.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ClassStatistics)]
pub struct StatisticsDocument {
    /// The length of the intervals.
    pub interval_ms: u64,
    /// The present time by the gateway's clock, in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// The calls of all methods together.
    pub total: CallSummary,
    /// The same for each interval with calls, oldest first.
    pub intervals: Vec<IntervalDocument>,
    /// The methods that were called, ordered by name. `_other` stands for those that the class does
    /// not list.
    pub items: Vec<MethodStatisticsDocument>,
    /// Hosts that did not respond in time, so that their calls are missing.
    pub missing: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<StorageDocument>,
}

/// What the class stores, and its limits. Each pair is from the host on which the least is left.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ClassStorage)]
pub struct StorageDocument {
    /// Objects, messages, timers, dead letters and outcomes, before compression.
    pub used_bytes: u64,
    /// From this size on, the class cannot store more.
    pub quota_bytes: u64,
    /// Waiting messages from the class, and waiting asynchronous calls of it.
    pub backlog: u64,
    pub backlog_max: u64,
    /// Outcomes under the keys of clients.
    pub outcomes: u64,
    pub outcomes_max: u64,
}

/// The calls of one method.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = MethodStatistics)]
pub struct MethodStatisticsDocument {
    pub method: String,
    #[serde(flatten)]
    pub total: CallSummary,
    /// The number of failed calls by error code.
    pub errors: BTreeMap<String, u64>,
    /// The intervals with calls, oldest first.
    pub intervals: Vec<IntervalDocument>,
}

/// The calls of one interval.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = CallInterval)]
pub struct IntervalDocument {
    /// The beginning, in milliseconds since the Unix epoch.
    pub start_ms: u64,
    #[serde(flatten)]
    pub calls: CallSummary,
}

/// Durations are rounded up to a bucket of the histogram, and null above 10 seconds.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CallSummary {
    pub calls: u64,
    /// The calls that ended with any error.
    pub failed: u64,
    /// Those of them that the class or the platform has caused: `overloaded`, and the errors with a
    /// status from 500 on.
    pub faults: u64,
    /// The duration in microseconds that half of the calls did not exceed.
    pub p50_us: Option<u64>,
    /// The duration in microseconds that 99 % of the calls did not exceed.
    pub p99_us: Option<u64>,
}

/// The calls of several hosts or intervals.
#[derive(Debug, Default)]
struct CallCounts {
    calls: u64,
    faults: u64,
    /// By the longest duration in nanoseconds.
    durations: BTreeMap<u64, u64>,
    errors: BTreeMap<String, u64>,
}

impl CallCounts {
    fn add(&mut self, interval: &CallInterval) {
        for duration in &interval.durations {
            *self.durations.entry(duration.up_to_ns).or_default() += duration.count;
        }
        for error in interval.failures() {
            let code = error.code().as_str();
            *self.errors.entry(code.to_owned()).or_default() += error.count;
        }
        self.calls += interval.calls();
        self.faults += interval.faults().map(|fault| fault.count).sum::<u64>();
    }

    fn summary(&self) -> CallSummary {
        CallSummary {
            calls: self.calls,
            failed: self.errors.values().sum(),
            faults: self.faults,
            p50_us: self.percentile_us(50),
            p99_us: self.percentile_us(99),
        }
    }

    /// The duration that this percentage of the calls did not exceed.
    fn percentile_us(&self, percent: u64) -> Option<u64> {
        let calls: u64 = self.durations.values().sum();
        let rank = (calls * percent).div_ceil(100);
        let mut counted = 0;
        let (up_to_ns, _) = self.durations.iter().find(|(_, count)| {
            counted += **count;
            counted >= rank
        })?;
        (*up_to_ns != u64::MAX).then_some(up_to_ns / 1_000)
    }
}

/// The calls of one method, or of all.
#[derive(Debug, Default)]
struct MethodCounts {
    total: CallCounts,
    /// By the beginning of the interval.
    by_interval: BTreeMap<u64, CallCounts>,
}

impl MethodCounts {
    fn add(&mut self, interval: &CallInterval) {
        self.total.add(interval);
        let of_interval = self.by_interval.entry(interval.start_ms).or_default();
        of_interval.add(interval);
    }

    fn intervals(&self) -> Vec<IntervalDocument> {
        let document = |(start_ms, counts): (&u64, &CallCounts)| IntervalDocument {
            start_ms: *start_ms,
            calls: counts.summary(),
        };
        self.by_interval.iter().map(document).collect()
    }

    fn into_document(self, method: String) -> MethodStatisticsDocument {
        MethodStatisticsDocument {
            method,
            intervals: self.intervals(),
            total: self.total.summary(),
            errors: self.total.errors,
        }
    }
}

/// Read the calls, errors and durations of a class's methods in the last hour
///
/// The scope `call` is not enough, because they name internal methods.
#[utoipa::path(get, path = "/api/v1/classes/{class}/statistics", operation_id = "readStatistics",
    responses((status = 200, description = "The statistics.", body = StatisticsDocument)))]
pub(crate) async fn read(
    context: Context,
    Path(class): Path<ClassName>,
) -> Result<Json<StatisticsDocument>> {
    if context.caller.is_end_user(Some(&class)) {
        context.check(Permission::InClass(Action::Read, &class))?;
    }

    context.find_class(&class).await?;
    let class = class.to_string();
    let op = ReadStatistics { class };
    context.state.require_live_hosts()?;
    let alive = context.state.hosts_to_ask_about(&op.class);
    let mut hosts = Vec::new();
    let mut missing = Vec::new();
    for (host, answer) in ask_hosts(&context, alive, &op, TIMEOUT).await {
        match answer {
            Ok(statistics) => hosts.push(statistics),
            Err(_) => missing.push(host.to_string()),
        }
    }
    let storage = fullest_storage(&hosts);
    let (all, items) = merge(hosts);
    Ok(Json(StatisticsDocument {
        interval_ms: STATISTICS_INTERVAL_MS,
        now_ms: now_ms(),
        total: all.total.summary(),
        intervals: all.intervals(),
        storage,
        items,
        missing,
    }))
}

fn fullest_storage(hosts: &[ClassStatistics]) -> Option<StorageDocument> {
    let fullest = |limit| {
        let quotas = hosts
            .iter()
            .filter_map(|host| Some(host.storage?.of(limit)));
        quotas.max_by_key(|quota| i128::from(quota.used) - i128::from(quota.limit))
    };
    let bytes = fullest(StorageLimit::Bytes)?;
    let backlog = fullest(StorageLimit::Backlog)?;
    let outcomes = fullest(StorageLimit::Outcomes)?;
    Some(StorageDocument {
        used_bytes: bytes.used,
        quota_bytes: bytes.limit,
        backlog: backlog.used,
        backlog_max: backlog.limit,
        outcomes: outcomes.used,
        outcomes_max: outcomes.limit,
    })
}

/// Adds up the calls that the hosts have measured: those of all methods, and those of each.
/// Percentiles cannot be added, so both come from the histograms.
fn merge(hosts: Vec<ClassStatistics>) -> (MethodCounts, Vec<MethodStatisticsDocument>) {
    let mut all = MethodCounts::default();
    let mut methods: BTreeMap<String, MethodCounts> = BTreeMap::new();
    for method in hosts.into_iter().flat_map(|host| host.methods) {
        let counts = methods.entry(method.method).or_default();
        for interval in &method.intervals {
            counts.add(interval);
            all.add(interval);
        }
    }
    let document = |(method, counts): (_, MethodCounts)| counts.into_document(method);
    (all, methods.into_iter().map(document).collect())
}

#[cfg(test)]
mod tests {
    use oprc_types::error::Code;
    use oprc_types::wire::{DurationCount, ErrorCount, MethodStatistics};

    use super::*;

    fn host(start_ms: u64, durations: &[(u64, u64)], errors: u64) -> ClassStatistics {
        let duration = |(up_to_ns, count): &(u64, u64)| DurationCount {
            up_to_ns: *up_to_ns,
            count: *count,
        };
        let interval = CallInterval {
            start_ms,
            durations: durations.iter().map(duration).collect(),
            errors: vec![ErrorCount {
                code: Code::Trap as i32,
                count: errors,
            }],
        };
        let method = MethodStatistics {
            method: "pay".to_owned(),
            intervals: vec![interval],
        };
        ClassStatistics {
            methods: vec![method],
            storage: None,
        }
    }

    #[test]
    fn calls_of_all_hosts_are_added_up_by_interval() {
        let hosts = [
            host(1, &[(1_000_000, 98)], 1),
            host(1, &[(5_000_000, 1)], 2),
            host(2, &[(u64::MAX, 1)], 0),
        ];
        let (_, methods) = merge(hosts.into());
        assert_eq!(methods.len(), 1);
        let expected = CallSummary {
            calls: 100,
            failed: 3,
            faults: 3,
            p50_us: Some(1_000),
            p99_us: Some(5_000),
        };
        assert_eq!(methods[0].total, expected);
        assert_eq!(methods[0].errors, BTreeMap::from([("trap".to_owned(), 3)]));
        let intervals: Vec<_> = methods[0]
            .intervals
            .iter()
            .map(|interval| (interval.start_ms, interval.calls.calls))
            .collect();
        assert_eq!(intervals, [(1, 99), (2, 1)]);
        // no bucket has an end above 10 seconds
        assert_eq!(methods[0].intervals[1].calls.p50_us, None);
    }

    #[test]
    fn percentiles_of_a_class_weigh_its_methods_by_their_calls() {
        let mut slow = host(1, &[(5_000_000, 2)], 0);
        slow.methods[0].method = "report".to_owned();
        let (all, methods) = merge(vec![host(1, &[(1_000_000, 98)], 0), slow]);

        assert_eq!(methods.len(), 2);
        let summary = &all.intervals()[0].calls;
        assert_eq!(
            (summary.calls, summary.p50_us, summary.p99_us),
            (100, Some(1_000), Some(5_000))
        );
    }
}
