//! Which times can be restored, and from which backup and segments. Only their names and times
//! decide this.

use std::collections::BTreeMap;
use std::fmt;

use super::manifest::Origin;

/// The name of a segment: it leads from one backup or restore point of a cluster to a later restore
/// point.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentName {
    pub(crate) to_ms: u64,
    pub(crate) from_ms: u64,
    pub(crate) cluster: String,
}

impl SegmentName {
    /// Reads `TO-FROM-CLUSTER`. Returns `None` for other texts.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (to, rest) = text.split_once('-')?;
        let (from, cluster) = rest.split_once('-')?;
        let name = Self {
            to_ms: to.parse().ok()?,
            from_ms: from.parse().ok()?,
            cluster: cluster.to_owned(),
        };
        (name.from_ms < name.to_ms && name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.to_ms, self.from_ms, self.cluster)
    }
}

/// A backup that an archive can continue.
#[derive(Debug, Clone)]
pub(crate) struct Base {
    pub(crate) name: String,
    pub(crate) origin: Origin,
}

/// The backups and segments of one location, oldest first.
pub(crate) struct Timeline {
    pub(crate) bases: Vec<Base>,
    pub(crate) segments: Vec<SegmentName>,
}

/// Times without a gap, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimeRange {
    pub(crate) first_ms: u64,
    pub(crate) last_ms: u64,
}

/// The way to a state: a backup, and the segments to apply to it.
#[derive(Debug)]
pub(crate) struct ReplayPlan<'t> {
    pub(crate) base: &'t Base,
    pub(crate) segments: Vec<&'t SegmentName>,
    /// The segment with the first restore point after the requested time.
    pub(crate) next: Option<&'t SegmentName>,
}

impl Timeline {
    pub(super) fn new(mut bases: Vec<Base>, mut segments: Vec<SegmentName>) -> Self {
        bases.sort_by_key(|base| base.origin.time_ms);
        segments.sort_unstable();
        Self { bases, segments }
    }

    /// The times that can be restored.
    pub(crate) fn ranges(&self) -> Vec<TimeRange> {
        let mut ranges: Vec<TimeRange> = Vec::new();
        for base in &self.bases {
            let first_ms = base.origin.time_ms;
            let last_ms = self.restore_points_after(base).into_keys().next_back();
            let last_ms = last_ms.unwrap_or(first_ms);
            match ranges.last_mut() {
                Some(range) if first_ms <= range.last_ms => {
                    range.last_ms = range.last_ms.max(last_ms);
                }
                _ => ranges.push(TimeRange { first_ms, last_ms }),
            }
        }
        ranges
    }

    /// The way to the last backup or restore point up to this time. `None` if the time is outside
    /// the [ranges](Self::ranges): the cluster may then have had any number of later states before
    /// it.
    pub(crate) fn plan(&self, time_ms: u64) -> Option<ReplayPlan<'_>> {
        let earlier = |base: &&Base| base.origin.time_ms <= time_ms;
        self.bases.iter().rev().filter(earlier).find_map(|base| {
            let restore_points = self.restore_points_after(base);
            let begin_ms = base.origin.time_ms;
            if time_ms
                > restore_points
                    .keys()
                    .next_back()
                    .copied()
                    .unwrap_or(begin_ms)
            {
                return None;
            }
            let last = restore_points
                .range(..=time_ms)
                .next_back()
                .map(|(_, last)| *last);
            let last = last.filter(|last| last.to_ms > begin_ms);
            let before = |segment: &&SegmentName| restore_points.get(&segment.from_ms).copied();
            let mut segments: Vec<_> = std::iter::successors(last, before).collect();
            segments.reverse();
            let next = restore_points
                .into_values()
                .find(|next| next.to_ms > time_ms);
            Some(ReplayPlan {
                base,
                segments,
                next,
            })
        })
    }

    /// The oldest backup that is needed to restore this time or a later one. `None` if all backups
    /// are later.
    pub(crate) fn first_needed(&self, time_ms: u64) -> Option<&Base> {
        let newest = || {
            self.bases
                .iter()
                .rfind(|base| base.origin.time_ms <= time_ms)
        };
        self.plan(time_ms).map(|plan| plan.base).or_else(newest)
    }

    /// The segments that follow a backup without a gap, by the times of their restore points. The
    /// first one may begin before the backup.
    fn restore_points_after(&self, base: &Base) -> BTreeMap<u64, &SegmentName> {
        let Origin { cluster, time_ms } = &base.origin;
        let earlier = self
            .segments
            .partition_point(|segment| segment.to_ms < *time_ms);
        let mut restore_points = BTreeMap::new();
        for segment in &self.segments[earlier..] {
            let follows =
                segment.from_ms <= *time_ms || restore_points.contains_key(&segment.from_ms);
            if follows && segment.cluster == *cluster {
                restore_points.insert(segment.to_ms, segment);
            }
        }
        restore_points
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Backups at 10, 25 and 50. There is a gap after 40, and another cluster at 70.
    fn timeline() -> Timeline {
        let base = |time_ms: u64| Base {
            name: time_ms.to_string(),
            origin: Origin {
                cluster: "a".to_owned(),
                time_ms,
            },
        };
        let segments = [
            "5-1-a", "20-10-a", "30-20-a", "40-30-a", "60-50-a", "70-60-b", "90-80-a",
        ];
        let segments = segments.map(|name| SegmentName::parse(name).unwrap());
        Timeline::new([50, 10, 25].map(base).into(), segments.into())
    }

    #[test]
    fn ranges_begin_with_a_backup_and_end_at_a_gap() {
        let range = |first_ms, last_ms| TimeRange { first_ms, last_ms };
        assert_eq!(timeline().ranges(), [range(10, 40), range(50, 60)]);
    }

    #[test]
    fn plan_leads_from_the_newest_backup_to_the_last_restore_point_up_to_the_time() {
        let timeline = timeline();
        let plan = |time_ms| {
            let plan = timeline.plan(time_ms)?;
            let restore_points: Vec<u64> =
                plan.segments.iter().map(|segment| segment.to_ms).collect();
            Some((plan.base.origin.time_ms, restore_points))
        };
        for (time_ms, base, restore_points) in [
            (10, 10, vec![]),
            (19, 10, vec![]),
            (20, 10, vec![20]),
            (24, 10, vec![20]),
            (29, 25, vec![]),
            (39, 25, vec![30]),
            (40, 25, vec![30, 40]),
            (60, 50, vec![60]),
        ] {
            assert_eq!(plan(time_ms), Some((base, restore_points)), "{time_ms}");
        }
        for time_ms in [5, 9, 41, 49, 61, 70, 90] {
            assert_eq!(plan(time_ms), None, "{time_ms}");
        }
    }

    #[test]
    fn backup_before_a_time_is_needed_for_it() {
        let timeline = timeline();
        let needed = |time_ms| {
            timeline
                .first_needed(time_ms)
                .map(|base| base.origin.time_ms)
        };
        assert_eq!(
            [9, 24, 25, 45, 99].map(needed),
            [None, Some(10), Some(25), Some(25), Some(50)]
        );
    }

    #[test]
    fn other_files_are_not_segments() {
        for name in ["", "2-1", "1-1-a", "1-2-a", "02-1-a", "x-1-a"] {
            assert_eq!(SegmentName::parse(name), None, "{name}");
        }
    }
}
