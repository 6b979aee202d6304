//! The dependencies of a query.
//!
//! A query with `ids` depends on the objects with these ids. Any other query depends on:
//!
//! 1. The values that one of its conditions selects, or else a range of values, or else the class.
//!    Each commit of an object with such a value counts, whichever field the commit changes. That
//!    covers the objects that enter the result, and the fields of a filter or an aggregate.
//! 2. The objects that it has returned.
//! 3. The commits with which an object loses such a value, if the result also depends on objects
//!    that the query has not returned: those in a count, before an offset, or after a full page.

use std::collections::BTreeSet;

use super::commits::WORD_SEPARATOR;
use super::ranges::bound_of;
use super::terms::{MISSING_TERM, may_default_to, term, term_hash};
use crate::catalog::{Class, Collation, FieldRule, Index};
use crate::id::{ClassName, ObjectId};
use crate::indexes::{Aggregation, IndexField, QueryOutput, QueryRequest, words};
use crate::read_set::{Dependency, DependencyKind};
use crate::scalar::Scalar;
use crate::version::{ClusterVersion, Feature};
use crate::wire::{Condition, ConditionOperator, Filter, QueryPage};

/// The fields of all requested objects that a query with `ids` depends on one by one. Beyond this
/// number, it depends on the whole objects.
const REQUESTED_FIELDS_MAX: usize = 2_048;
/// A condition with more values than this probably lists ids, and not the cases of a status.
const FEW_VALUES_MAX: usize = 8;

/// A query that a run has made.
#[derive(Clone, Copy)]
pub struct QueryRead<'q> {
    /// The name of the queried class.
    pub class: &'q ClassName,
    /// That class, if it is deployed.
    pub deployed: Option<&'q Class>,
    /// The active cluster version.
    pub active: ClusterVersion,
    /// The query.
    pub request: &'q QueryRequest,
    /// The objects that the query has found, unless it counts, aggregates or has failed. The first
    /// field of the order in the last object narrows the range.
    pub page: Option<&'q QueryPage>,
}

impl<'q> QueryRead<'q> {
    /// The commits that can change the result of the query.
    pub fn dependencies(self) -> Vec<Dependency> {
        let selected = match (&self.request.query.ids, self.most_selective()) {
            (Some(ids), _) => Some(self.on_ids(ids)),
            (None, Some((condition, terms))) if condition.is_search() => {
                Some(self.on_search(condition, &terms))
            }
            (None, Some((condition, terms))) => Some(self.on_values(&condition.field, terms)),
            (None, None) => self.on_range(),
        };
        let Some(selected) = selected else {
            return vec![Dependency::on_class(self.class.as_str())];
        };
        // An item has the version of its object, which each commit changes.
        let found = self.page.iter().flat_map(|page| &page.items);
        let found = found.map(|found| Dependency::on_object(self.class, &found.object.id));
        found.chain(selected).collect()
    }

    /// On the existence of each requested object, and on the fields that decide its part in the
    /// result.
    fn on_ids(self, ids: &[String]) -> Vec<Dependency> {
        let QueryRequest { query, output, .. } = self.request;
        let mut paths: Vec<&str> = self.condition_paths().chain(self.filter_paths()).collect();
        match output {
            QueryOutput::Count(_) => {}
            QueryOutput::Aggregate(aggregation) => {
                let Aggregation {
                    group_by,
                    sum,
                    avg,
                    min,
                    max,
                    ..
                } = aggregation;
                paths.extend(
                    [group_by, sum, avg, min, max]
                        .into_iter()
                        .flatten()
                        .map(String::as_str),
                );
            }
            QueryOutput::Page(_) | QueryOutput::Objects(_) => paths.extend(query.order.split(',')),
        }
        let mut keys: BTreeSet<&str> = paths.into_iter().map(key_of).collect();
        keys.retain(|key| !key.is_empty());
        if keys.is_empty() {
            keys.insert("");
        }

        let possible = ids.iter().filter(|id| ObjectId::parse(id).is_ok());
        if keys.len() > 1 && keys.len() * ids.len() > REQUESTED_FIELDS_MAX {
            let whole = possible.map(|id| Dependency::on_object(self.class, id));
            return whole.collect();
        }
        let fields = possible.flat_map(|id| keys.iter().map(move |key| (id, key)));
        let fields = fields.map(|(id, key)| Dependency::on_field(self.class, id, key));
        fields.collect()
    }

    /// On the objects that have one of these `terms` in the field with `path`.
    fn on_values(self, path: &str, mut terms: BTreeSet<String>) -> Vec<Dependency> {
        // An event does not have the default with which an object can enter the result.
        if may_default_to(&self.rule_of(path), |default| terms.contains(default)) {
            terms.insert(MISSING_TERM.to_owned());
        }
        if self.has_unreturned_objects() && self.active.has(Feature::QueryOperators) {
            let held = |term: &String| Dependency::on_held_value(self.class, path, term_hash(term));
            return terms.iter().map(held).collect();
        }
        let entering = terms.into_iter();
        let entering = entering.map(|term| Dependency::on_value(self.class, path, term));
        entering.chain(self.on_overwriting([path])).collect()
    }

    /// On the objects that a search finds. `terms` has its joined words.
    fn on_search(self, condition: &Condition, terms: &BTreeSet<String>) -> Vec<Dependency> {
        let Condition { field, value, .. } = condition;
        let search = |term: &String| Dependency {
            term: term.clone(),
            end: value.clone(),
            ..Dependency::new(self.class.as_str(), DependencyKind::Words, field)
        };
        let mut all: Vec<_> = terms.iter().map(search).collect();
        if may_default_to(&self.rule_of(field), |text| !text.is_empty()) {
            all.push(Dependency::on_value(
                self.class,
                field,
                MISSING_TERM.to_owned(),
            ));
        }
        all.extend(self.on_overwriting([field.as_str()]));
        all
    }

    /// On the range of one field in which an object must be to enter the result. `None` without
    /// bounds.
    fn on_range(self) -> Option<Vec<Dependency>> {
        let query = &self.request.query;
        // The order of a count or an aggregate only selects an index.
        let ordered = self.page.and(first_of_order(&query.order));
        let ranged = query.conditions.iter().find(|condition| {
            let operator = condition.operator();
            !operator.selects_one_value() && !operator.has_alternatives()
        });
        let path = ordered.map(|(path, _)| path);
        let path = path.or(ranged.map(|condition| condition.field.as_str()))?;
        let mut range = Dependency::new(self.class.as_str(), DependencyKind::Values, path);
        for condition in query.conditions.iter().filter(|it| it.field == path) {
            let bound = match condition.operator() {
                ConditionOperator::Greater | ConditionOperator::AtLeast => &mut range.term,
                ConditionOperator::Less | ConditionOperator::AtMost => &mut range.end,
                _ => continue,
            };
            *bound = bound_of(&condition.scalar());
        }

        let mut deciding: Vec<&str> = self.condition_paths().collect();
        let last = self
            .page
            .filter(|it| it.more)
            .and_then(|it| it.items.last());
        if let Some(((_, is_descending), last)) = ordered.zip(last) {
            let field = IndexField::parse(path);
            let stored = last.fields.iter().find(|it| it.key == field.key());
            let value = stored.map(|it| Scalar::of_field(&it.value, field.pointer()));
            let bound = value.as_ref().map(bound_of).unwrap_or_default();
            if is_descending {
                range.term = bound;
            } else {
                range.end = bound;
            }
            // The matches after the page are outside of the range, but they decide whether there is
            // a next page. A match before the offset can move out of the range.
            deciding.extend(self.filter_paths());
            deciding.extend((query.offset > 0).then_some(path));
        }

        // An event does not tell the order of the cases of an enum.
        let has_bound = !range.term.is_empty() || !range.end.is_empty();
        if !has_bound || self.rule_of(path).collation() == Collation::Cases {
            return None;
        }
        let mut all = vec![range];
        all.extend(self.on_overwriting(deciding));
        Some(all)
    }

    /// On each commit that overwrites one of these fields in any object, if an object can leave the
    /// result without being one of the returned objects.
    fn on_overwriting<'p>(self, paths: impl IntoIterator<Item = &'p str>) -> Vec<Dependency> {
        if !self.has_unreturned_objects() {
            return Vec::new();
        }
        let lost = |key| Dependency::new(self.class.as_str(), DependencyKind::LostValue, key);
        let keys = paths.into_iter().map(key_of);
        keys.chain([""]).map(lost).collect()
    }

    /// Whether the result depends on matches that the query has not returned.
    fn has_unreturned_objects(self) -> bool {
        self.request.query.offset > 0 || self.page.is_none_or(|page| page.more)
    }

    /// The condition that probably has the fewest objects, with the terms that it selects: the id
    /// of a user is longer than a status.
    fn most_selective(self) -> Option<(&'q Condition, BTreeSet<String>)> {
        let conditions = self.request.query.conditions.iter();
        let selecting = conditions.filter_map(|it| Some((it, self.selected_terms(it)?)));
        selecting.max_by_key(|(condition, terms)| {
            let operator = condition.operator();
            (
                terms.is_empty(),
                matches!(operator, ConditionOperator::Has | ConditionOperator::HasAny),
                terms.len() > FEW_VALUES_MAX,
                !terms.iter().all(|term| term.parse::<bool>().is_ok()),
                terms.iter().map(String::len).max(),
            )
        })
    }

    /// The terms of which each object that meets a condition has one. `None` for a range.
    fn selected_terms(self, condition: &Condition) -> Option<BTreeSet<String>> {
        let term_of = |one: &Condition| match one.scalar() {
            // An index without rules also has null in place of large or malformed values.
            Scalar::Null if condition.operator() == ConditionOperator::In => {
                let mut indexes = self.deployed.iter().flat_map(|it| &it.settings.indexes);
                let has_rules = indexes.all(|it: &Index| it.has_rules() || it.fields.is_empty());
                has_rules.then(|| MISSING_TERM.to_owned())
            }
            value => term(&value),
        };
        match condition.operator() {
            ConditionOperator::Search => {
                let joined = words::of_search(&condition.value).join(WORD_SEPARATOR);
                (!joined.is_empty()).then(|| BTreeSet::from([joined]))
            }
            ConditionOperator::Equal
            | ConditionOperator::Has
            | ConditionOperator::In
            | ConditionOperator::HasAny => condition.alternatives().iter().map(term_of).collect(),
            _ => None,
        }
    }

    fn condition_paths(self) -> impl Iterator<Item = &'q str> {
        let conditions = self.request.query.conditions.iter();
        conditions.map(|condition| condition.field.as_str())
    }

    fn filter_paths(self) -> impl Iterator<Item = &'q str> {
        let conditions = self
            .request
            .query
            .filter
            .iter()
            .flat_map(Filter::all_conditions);
        conditions.map(|condition| condition.field.as_str())
    }

    fn rule_of(self, path: &str) -> FieldRule {
        let rule = self.deployed.map(|class| class.field_rule(path));
        rule.unwrap_or_default()
    }
}

fn key_of(path: &str) -> &str {
    IndexField::parse(path).key()
}

/// The path of the field that decides an order first, and whether it descends.
pub fn first_of_order(order: &str) -> Option<(&str, bool)> {
    let first = order.split(',').next()?;
    let path = first.strip_prefix('-');
    Some((path.unwrap_or(first), path.is_some())).filter(|(path, _)| !path.is_empty())
}
