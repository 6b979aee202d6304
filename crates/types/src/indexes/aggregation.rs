//! The member `aggregate` of a query: what to compute for each group of objects.

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::error::{Code, Problem, excerpt};
use crate::limits::{AGGREGATE_VALUES_MAX, GROUP_FIELDS_MAX, QUERY_ITEMS_MAX};
use crate::wire::Aggregates;

/// The aggregates of a query. Each list but `order` has the paths of fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
pub struct Aggregation {
    /// Without any field, all objects form one group.
    pub group_by: Vec<String>,
    /// The fields to add up.
    pub sum: Vec<String>,
    /// The fields to average.
    pub avg: Vec<String>,
    /// The fields whose least values are wanted.
    pub min: Vec<String>,
    /// The fields whose greatest values are wanted.
    pub max: Vec<String>,
    /// The order of the groups, such as `-count()`, `sum(total)` or `status`.
    pub order: Vec<String>,
    /// The number of groups to return.
    pub limit: Option<usize>,
}

/// A value of a group. The number is a position in a list of [`Aggregates`].
#[derive(Debug, Clone, Copy)]
pub(super) enum Column {
    Key(usize),
    Count,
    Sum(usize),
    Average(usize),
    Minimum(usize),
    Maximum(usize),
}

impl Aggregation {
    /// Parses and checks the member of a request.
    pub(super) fn from_json(json: &RawValue) -> Result<Self, Problem> {
        let invalid = |fault: String| Problem::new(Code::Invalid, format!("`aggregate` {fault}"));
        let wanted: Self = serde_json::from_str(json.get())
            .map_err(|error| invalid(format!("is malformed: {error}")))?;

        let values = wanted.functions().map(|(_, paths)| paths.len());
        for (what, count, allowed) in [
            (
                "fields to group by",
                wanted.group_by.len(),
                GROUP_FIELDS_MAX,
            ),
            ("values", values.iter().sum(), AGGREGATE_VALUES_MAX),
            (
                "values in its order",
                wanted.order.len(),
                AGGREGATE_VALUES_MAX,
            ),
        ] {
            if count > allowed {
                return Err(invalid(format!(
                    "has {count} {what}; {allowed} are allowed"
                )));
            }
        }
        if (wanted.limit).is_some_and(|limit| !(1..=QUERY_ITEMS_MAX).contains(&limit)) {
            return Err(invalid(format!(
                "needs a `limit` from 1 to {QUERY_ITEMS_MAX}"
            )));
        }
        let aggregates = wanted.aggregates();
        let mut names = wanted.order.iter();
        if let Some(name) = names.find(|it| wanted.sort_column(&aggregates, it).is_none()) {
            let name = excerpt(name);
            return Err(invalid(format!(
                "is ordered by {name:?}, which is not in its result: a field of `group_by`, count(), or a requested value such as sum(a)"
            )));
        }
        Ok(wanted)
    }

    /// The name of each function, with its fields.
    pub(super) fn functions(&self) -> [(&'static str, &[String]); 4] {
        [
            ("sum", &self.sum),
            ("avg", &self.avg),
            ("min", &self.min),
            ("max", &self.max),
        ]
    }

    /// What the hosts must compute.
    pub fn aggregates(&self) -> Aggregates {
        let distinct = |lists: &[&Vec<String>]| {
            let mut paths: Vec<String> = Vec::new();
            for path in lists.iter().copied().flatten() {
                if !paths.contains(path) {
                    paths.push(path.clone());
                }
            }
            paths
        };
        Aggregates {
            group_by: distinct(&[&self.group_by]),
            sums: distinct(&[&self.sum, &self.avg]),
            minima: distinct(&[&self.min]),
            maxima: distinct(&[&self.max]),
        }
    }

    /// The column that an element of `order` names, and whether it descends.
    pub(super) fn sort_column(&self, all: &Aggregates, name: &str) -> Option<(Column, bool)> {
        let descending = name.strip_prefix('-');
        let name = descending.unwrap_or(name);
        let column = match all.group_by.iter().position(|path| path == name) {
            Some(position) => Column::Key(position),
            None if name == "count()" => Column::Count,
            None => {
                let (function, path) = name.strip_suffix(')')?.split_once('(')?;
                let (_, paths) = self.functions().into_iter().find(|it| it.0 == function)?;
                Column::of(all, function, paths.iter().find(|it| *it == path)?)?
            }
        };
        Some((column, descending.is_some()))
    }
}

impl Column {
    /// The column of one of the [functions](Aggregation::functions) of a field.
    pub(super) fn of(all: &Aggregates, function: &str, path: &str) -> Option<Self> {
        let position = |paths: &[String]| paths.iter().position(|it| it == path);
        match function {
            "sum" => position(&all.sums).map(Self::Sum),
            "avg" => position(&all.sums).map(Self::Average),
            "min" => position(&all.minima).map(Self::Minimum),
            _ => position(&all.maxima).map(Self::Maximum),
        }
    }
}
