//! The JSON request of `objects.run-query`.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

use super::result::malformed;
use crate::failure::invalid_argument;
use crate::host::{context, objects};
use crate::state::own_writes;
use crate::{access, turn};

/// The operator whose operands can be joined, because each of their words must match.
pub(super) const SEARCH: &str = "search";

/// A request. It has either the members for a page, or `count`, or `aggregate`.
#[derive(Serialize)]
pub(super) struct Request<'q> {
    #[serde(flatten)]
    pub(super) criteria: &'q Criteria,
    #[serde(flatten)]
    pub(super) columns: Option<&'q Columns>,
    #[serde(flatten)]
    pub(super) start: Option<&'q Start>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) limit: Option<u32>,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) count: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) aggregate: Option<&'q Aggregation>,
}

/// The members that decide which objects match, and which index finds them.
#[derive(Clone, Default, Serialize)]
pub(super) struct Criteria {
    /// The deployed name of the class.
    #[serde(skip)]
    pub(super) class: String,
    #[serde(rename = "where", skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) conditions: BTreeMap<String, Comparisons>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ids: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) filter: Option<Filter>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) order: Vec<String>,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) scan: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) snapshot: bool,
}

/// What each item of a page has.
#[derive(Clone, Default, Serialize)]
pub(super) struct Columns {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) fields: Vec<String>,
    /// By the path of the field that holds the ids.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) include: BTreeMap<String, Include>,
}

#[derive(Clone, Serialize)]
pub(super) struct Include {
    pub(super) class: String,
    pub(super) fields: Vec<String>,
}

/// Where a page begins.
#[derive(Clone, Default, Serialize)]
pub(super) struct Start {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) after: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) offset: Option<u64>,
}

/// The member `aggregate`.
#[derive(Clone, Default, Serialize)]
pub struct Aggregation {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) group_by: Vec<String>,
    /// The paths of the fields for each function, such as `sum`.
    #[serde(flatten)]
    pub(super) functions: BTreeMap<&'static str, Vec<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) order: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) limit: Option<u32>,
}

#[derive(Clone)]
pub(super) struct Comparison {
    pub(super) field: String,
    pub(super) operator: &'static str,
    /// JSON text.
    pub(super) operand: String,
}

/// The operators of one field, each with the JSON of its operand.
#[derive(Clone, Default)]
pub(super) struct Comparisons(Vec<(&'static str, String)>);

/// The member `filter`.
#[derive(Clone)]
pub(super) enum Filter {
    Comparison(Comparison),
    Or(Vec<Filter>),
    And(Vec<Filter>),
    Not(Box<Filter>),
}

impl<'q> Request<'q> {
    /// A request for the ids of all matches.
    pub(super) fn new(criteria: &'q Criteria) -> Self {
        Self {
            criteria,
            columns: None,
            start: None,
            limit: None,
            count: false,
            aggregate: None,
        }
    }

    /// Runs the request, and returns the JSON of its result. A request that the host cannot parse
    /// ends the call with `invalid`.
    #[track_caller]
    pub(super) fn run(&self) -> String {
        access::note("objects of", &self.criteria.class);
        match self.own_keys() {
            Some(keys) => own_writes::query(&keys, || self.send()),
            None => self.send(),
        }
    }

    fn send(&self) -> String {
        let request = serde_json::to_string(self).unwrap_or_else(|error| malformed(&error));
        let result = objects::run_query(&self.criteria.class, &request);
        result.unwrap_or_else(|problem| invalid_argument(&problem.detail))
    }

    /// Returns the keys of the running object's fields on which the result can depend; none if the
    /// request cannot read that object.
    pub(super) fn own_keys(&self) -> Option<Vec<&'q str>> {
        let mut paths = self.criteria.can_match_own_object().then(|| self.paths());
        for include in self.columns.iter().flat_map(|it| it.include.values()) {
            if turn::is_running(&include.class) {
                let fields = include.fields.iter().map(String::as_str);
                paths.get_or_insert_default().extend(fields);
            }
        }
        let key_of = |path: &'q str| path.split_once("#/").map_or(path, |(key, _)| key);
        Some(paths?.into_iter().map(key_of).collect())
    }

    /// Returns the paths of the queried class's fields on which the result depends.
    fn paths(&self) -> Vec<&'q str> {
        let mut named = Vec::from_iter(self.criteria.conditions.keys());
        if let Some(filter) = &self.criteria.filter {
            filter.collect_paths(&mut named);
        }
        if let Some(columns) = self.columns {
            named.extend(columns.fields.iter().chain(columns.include.keys()));
        }
        if let Some(aggregation) = self.aggregate {
            named.extend(&aggregation.group_by);
            named.extend(aggregation.functions.values().flatten());
        }
        let order = self.criteria.order.iter();
        let order = order.map(|it| it.trim_start_matches('-'));
        named.into_iter().map(String::as_str).chain(order).collect()
    }
}

impl Criteria {
    fn can_match_own_object(&self) -> bool {
        let has_own_id =
            |ids: &Vec<String>| context::self_().is_some_and(|it| ids.contains(&it.id));
        turn::is_running(&self.class) && self.ids.as_ref().is_none_or(has_own_id)
    }
}

/// Adds a path to a list of the request, unless the list has it.
pub(super) fn add_path(paths: &mut Vec<String>, path: &str) {
    if !paths.iter().any(|own| own == path) {
        paths.push(path.to_owned());
    }
}

impl Comparisons {
    pub(super) fn add(&mut self, operator: &'static str, operand: String) {
        match self.0.iter_mut().find(|(own, _)| *own == operator) {
            Some((_, earlier)) if *earlier == operand => {}
            Some((SEARCH, earlier)) => {
                // Both operands are JSON strings, so this drops the two quotes between them.
                *earlier = format!("{} {}", &earlier[..earlier.len() - 1], &operand[1..]);
            }
            _ => self.0.push((operator, operand)),
        }
    }
}

impl Serialize for Comparisons {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let comparisons = self.0.iter();
        serializer.collect_map(comparisons.map(|(operator, operand)| (operator, raw(operand))))
    }
}

/// `or` and `and` extend a list of their kind, because the host limits the depth of a filter.
impl Filter {
    pub(super) fn or(self, other: Self) -> Self {
        let [mut filters, more] = [self, other].map(|filter| match filter {
            Self::Or(filters) => filters,
            single => vec![single],
        });
        filters.extend(more);
        Self::Or(filters)
    }

    pub(super) fn and(self, other: Self) -> Self {
        let [mut filters, more] = [self, other].map(|filter| match filter {
            Self::And(filters) => filters,
            single => vec![single],
        });
        filters.extend(more);
        Self::And(filters)
    }

    fn collect_paths<'f>(&'f self, paths: &mut Vec<&'f String>) {
        match self {
            Self::Comparison(comparison) => paths.push(&comparison.field),
            Self::Or(filters) | Self::And(filters) => {
                for filter in filters {
                    filter.collect_paths(paths);
                }
            }
            Self::Not(filter) => filter.collect_paths(paths),
        }
    }
}

impl Serialize for Filter {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(1))?;
        match self {
            Self::Comparison(it) => {
                let comparison = BTreeMap::from([(it.operator, raw(&it.operand))]);
                map.serialize_entry(&it.field, &comparison)?;
            }
            Self::Or(filters) => map.serialize_entry("$or", filters)?,
            Self::And(filters) => map.serialize_entry("$and", filters)?,
            Self::Not(filter) => map.serialize_entry("$not", filter)?,
        }
        map.end()
    }
}

fn raw(json: &str) -> &RawValue {
    serde_json::from_str(json).unwrap_or_else(|error| malformed(&error))
}
