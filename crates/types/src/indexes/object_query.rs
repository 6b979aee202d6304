//! A query for objects as clients and components write it, and its limits.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::declared_fields::{DeclaredState, check_any_version, check_queried_fields};
use super::definition::{IndexField, check_path, is_time_field};
use super::index_choice::{IndexChoice, choose_index, needed_index, parse_order};
use super::query::{check_without_rules, comparing_times};
use crate::catalog::Class;
use crate::error::{Code, Problem};
use crate::id::{FieldKey, ObjectId};
use crate::limits::{
    FIELD_KEY_BYTES_MAX, FILTER_CONDITIONS_MAX, INDEX_FIELDS_MAX, QUERY_CONDITIONS_MAX,
    QUERY_FIELDS_MAX, QUERY_ITEMS_MAX, QUERY_POSITION_BYTES_MAX,
};
use crate::version::{ClusterVersion, Feature};
use crate::wire::{
    Aggregates, ComparedField, Condition, Filter, ListedObject, ListedObjects, QueryMatch,
    QueryObjects,
};

/// Length of an order: the fields of an index, each with a sign and a comma.
const ORDER_BYTES_MAX: usize = INDEX_FIELDS_MAX * (FIELD_KEY_BYTES_MAX + 2);

/// A query for objects of a class. It is not checked yet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObjectQuery {
    /// From [`Condition::from_json`] or [`super::parse_condition`]. Objects meet all of them.
    pub conditions: Vec<Condition>,
    /// The order, such as `-due,name`.
    pub order: String,
    /// Keys of the fields to return with each object.
    pub fields: Vec<String>,
    /// Only objects after this cursor, from [`QueryObjects::end_page`]; empty for all.
    pub after: Bytes,
    /// Only the objects with these ids, which need no index. An id may be invalid, or repeat.
    pub ids: Option<Vec<String>>,
    /// Each object that meets the conditions must also pass it. It needs no index.
    pub filter: Option<Filter>,
    /// The number of matching objects to skip.
    pub offset: u64,
}

impl ObjectQuery {
    /// Checks the query and finds an index for it, or else plans a scan. The sender sets the other
    /// members of the result: the partitions, the limit, the consistency and the revision.
    ///
    /// # Errors
    /// `invalid` for a malformed or oversized part, and for a part that does not fit the declared
    /// state of the class; `missing-index` if no index could fit; `conflict` if the query needs a
    /// later version than the `active` one.
    pub fn plan(self, class: &Class, active: ClusterVersion) -> Result<QueryObjects, Problem> {
        self.plan_with(class, active, None)
    }

    /// Like [`Self::plan`], for a query that computes `aggregates`.
    pub(super) fn plan_with(
        mut self,
        class: &Class,
        active: ClusterVersion,
        aggregates: Option<Aggregates>,
    ) -> Result<QueryObjects, Problem> {
        self.check_limits()?;
        self.check_version(active, aggregates.is_some())?;
        if self.ids.is_some() && !self.conditions.is_empty() {
            self.filter = Some(Filter {
                conditions: take(&mut self.conditions),
                parts: self.filter.take().into_iter().collect(),
                ..Filter::default()
            });
        }

        let indexes = &class.settings.indexes;
        let state = DeclaredState::new(class.state.as_ref());
        let has_times = |path: &str| is_time_field(indexes, path) || state.has_times_in(path);
        let conditions = with_times(self.conditions, &has_times)?;
        let order = parse_order(&self.order);
        check_queried_fields(class, &state, &conditions, &order, &self.fields)?;
        if let Some(filter) = &mut self.filter {
            check_filter(filter, class, &state, &has_times)?;
        }
        if let Some(aggregates) = &aggregates {
            check_any_version(class, &state, |state| state.check_aggregates(aggregates))?;
        }

        let totalled: Vec<&str> = aggregates.iter().flat_map(Aggregates::paths).collect();
        let mut choice = match &self.ids {
            Some(_) => IndexChoice {
                index: needed_index(indexes, &[], &order)?,
                ..IndexChoice::default()
            },
            None => choose_index(indexes, &conditions, &order, &totalled)?,
        };
        if choice.is_scan || self.ids.is_some() {
            state.add_times(&mut choice.index);
            if active.has(Feature::IndexRules) {
                let rules = choice.index.parsed_fields().map(|it| class.scan_rule(it));
                choice.index.rules = rules.collect();
            }
        }
        if !choice.index.has_rules() {
            let mut all = conditions.iter().flat_map(Condition::alternatives);
            all.try_for_each(|condition| check_without_rules(&condition))?;
        }

        let filtered = self.filter.iter().flat_map(Filter::all_conditions);
        let paths: BTreeSet<&str> = filtered.map(|it| &*it.field).chain(totalled).collect();
        let compared = paths.into_iter().map(|path| {
            check_path(path).map_err(invalid)?;
            Ok(ComparedField {
                path: path.to_owned(),
                is_time: has_times(path),
                rule: class.scan_rule(IndexField::ascending(path)),
            })
        });
        let computed_fields = if active.has(Feature::IndexRules) {
            class.computed_paths_in(&self.fields)
        } else {
            Vec::new()
        };
        let mut plan = QueryObjects {
            class: class.name.clone(),
            index: choice.index,
            conditions,
            is_reversed: choice.is_reversed,
            is_scan: choice.is_scan,
            is_merged: choice.is_merged,
            computed_fields,
            fields: self.fields,
            compared: compared.collect::<Result<_, Problem>>()?,
            listed: self.ids.as_deref().map(listed_objects).map(Box::new),
            filter: self.filter.map(Box::new),
            aggregates: aggregates.map(Box::new),
            ..QueryObjects::default()
        };
        plan.after = plan.position_of(&self.after)?;
        Ok(plan)
    }

    /// Checks that all hosts know the operators of the query.
    fn check_version(&self, active: ClusterVersion, is_aggregate: bool) -> Result<(), Problem> {
        if self.conditions.iter().any(Condition::is_search) {
            active.require(Feature::WordSearch, "a search for words")?;
        }
        let has_alternatives = (self.conditions.iter()).any(|it| it.operator().has_alternatives());
        let operators = [
            (has_alternatives, "a query with `in` or `has_any`"),
            (self.ids.is_some(), "a query with `ids` or `include`"),
            (self.filter.is_some(), "a query with `filter`"),
            (self.offset > 0, "a query with `offset`"),
            (is_aggregate, "a query with `aggregate`"),
        ];
        let mut used = operators.into_iter().filter(|(is_used, _)| *is_used);
        used.try_for_each(|(_, user)| active.require(Feature::QueryOperators, user))
    }

    /// Checks the limits that need no class.
    ///
    /// # Errors
    /// `invalid`
    pub fn check_limits(&self) -> Result<(), Problem> {
        let ids = self.ids.as_ref().map_or(0, Vec::len);
        let filtered = self.filter.as_ref().map_or(0, Filter::size);
        for (what, count, allowed) in [
            ("ids", ids, QUERY_ITEMS_MAX),
            ("conditions in its filter", filtered, FILTER_CONDITIONS_MAX),
            ("conditions", self.conditions.len(), QUERY_CONDITIONS_MAX),
            ("fields to return", self.fields.len(), QUERY_FIELDS_MAX),
            ("bytes in its order", self.order.len(), ORDER_BYTES_MAX),
            (
                "bytes in its position",
                self.after.len(),
                QUERY_POSITION_BYTES_MAX,
            ),
        ] {
            if count > allowed {
                return Err(invalid(format!(
                    "the query has {count} {what}; {allowed} are allowed"
                )));
            }
        }
        for (position, key) in self.fields.iter().enumerate() {
            FieldKey::parse(key)?;
            if self.fields[..position].contains(key) {
                return Err(invalid(format!("the query names the field {key:?} twice")));
            }
        }
        Ok(())
    }
}

/// Makes the conditions on fields with times compare instants.
fn with_times(
    conditions: Vec<Condition>,
    has_times: &impl Fn(&str) -> bool,
) -> Result<Vec<Condition>, Problem> {
    let conditions = conditions.into_iter().map(|condition| {
        if has_times(&condition.field) {
            comparing_times(condition)
        } else {
            Ok(condition)
        }
    });
    conditions.collect()
}

/// Treats the conditions of a filter like the conditions that an index serves.
fn check_filter(
    filter: &mut Filter,
    class: &Class,
    state: &DeclaredState,
    has_times: &impl Fn(&str) -> bool,
) -> Result<(), Problem> {
    filter.conditions = with_times(take(&mut filter.conditions), has_times)?;
    check_queried_fields(class, state, &filter.conditions, &[], &[])?;
    let mut parts = filter.parts.iter_mut();
    parts.try_for_each(|part| check_filter(part, class, state, has_times))
}

/// The distinct ids that an object can have. The sender sets their partitions.
fn listed_objects(ids: &[String]) -> ListedObjects {
    let mut seen = BTreeSet::new();
    let possible = (0..).zip(ids).filter(|(_, id)| ObjectId::parse(id).is_ok());
    let items = possible.filter(|(_, id)| seen.insert(*id));
    let items = items.map(|(rank, id)| ListedObject {
        id: id.clone(),
        rank,
        ..ListedObject::default()
    });
    ListedObjects {
        items: items.collect(),
    }
}

impl QueryObjects {
    /// The position in a cursor from [`Self::end_page`]. Both are empty for the first page.
    fn position_of(&self, cursor: &Bytes) -> Result<Bytes, Problem> {
        if cursor.is_empty() {
            return Ok(Bytes::new());
        }
        let position = cursor.strip_suffix(&self.order_checksum()).ok_or_else(|| {
            invalid("the cursor is damaged, from another order or search, or from before a change of the class's indexes".to_owned())
                .hint("begin the query again, without the cursor")
        })?;
        Ok(cursor.slice(..position.len()))
    }

    /// Turns the position of the last object of a page into the cursor of the next page.
    ///
    /// A position has a meaning only in the index and the direction that it is from, and a
    /// deployment can change both. So the cursor also identifies them.
    pub fn end_page(&self, page: &mut [QueryMatch]) {
        if let Some(last) = page.last_mut() {
            last.position = [&last.position[..], &self.order_checksum()].concat().into();
        }
    }

    fn order_checksum(&self) -> [u8; 8] {
        let order = (&self.index.fields, &self.index.times, self.is_reversed);
        let mut text = serde_json::json!(order).to_string();
        text.push_str(&self.index.words.join(","));
        for rule in self.index.rules.iter().filter(|rule| rule.has_numbers()) {
            text.push_str(&serde_json::json!(rule.cases).to_string());
        }
        // Other positions begin with all values that their query selects, but that of a search has
        // only one of its words and elements.
        if self.is_search() {
            let conditions = self.conditions.iter();
            let selecting = conditions.filter(|it| it.operator().selects_one_value());
            let values: BTreeMap<_, _> = selecting.map(|it| (&it.field, &it.value)).collect();
            text.push_str(&serde_json::json!(values).to_string());
        }
        if self.is_merged {
            let selecting = self
                .conditions
                .iter()
                .filter(|it| it.operator().selects_one_value() || it.operator().has_alternatives());
            text.extend(["merged after ", &selecting.count().to_string()]);
        }
        if self.listed.is_some() {
            text.push_str("listed");
        }
        xxh3_64(text.as_bytes()).to_be_bytes()
    }
}

fn invalid(detail: String) -> Problem {
    Problem::new(Code::Invalid, detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{ClassSettings, Index};
    use crate::indexes::parse_condition;

    fn plan(query: ObjectQuery) -> Result<QueryObjects, String> {
        let by_due = Index {
            name: "by-due".into(),
            fields: vec!["due".into()],
            ..Index::default()
        };
        let by_time = Index {
            name: "by-time".into(),
            fields: vec!["at".into()],
            times: vec!["at".into()],
            ..Index::default()
        };
        let settings = ClassSettings {
            indexes: vec![by_due, by_time],
            ..ClassSettings::default()
        };
        let class = Class {
            name: "Order".into(),
            settings,
            ..Class::default()
        };
        query
            .plan(&class, ClusterVersion::NEWEST)
            .map_err(|problem| problem.detail)
    }

    #[test]
    fn plan_has_the_index_and_its_direction() {
        let query = ObjectQuery {
            conditions: vec![parse_condition("due>5").unwrap()],
            order: "-due".into(),
            fields: vec!["status".into()],
            ..ObjectQuery::default()
        };
        let mut page = [QueryMatch {
            position: Bytes::from_static(b"p"),
            ..QueryMatch::default()
        }];
        plan(query.clone()).unwrap().end_page(&mut page);
        let query = ObjectQuery {
            after: page[0].position.clone(),
            ..query
        };
        let ascending = ObjectQuery {
            order: "due".into(),
            ..query.clone()
        };
        assert!(plan(ascending).unwrap_err().contains("another order"));
        let plan = plan(query).unwrap();
        assert_eq!(
            (plan.class.as_str(), plan.index.name.as_str()),
            ("Order", "by-due")
        );
        assert_eq!(
            (plan.is_reversed, plan.conditions.len(), &plan.after[..]),
            (true, 1, &b"p"[..])
        );
        assert_eq!(plan.fields, ["status"]);
    }

    fn plan_of(condition: &str, order: &str) -> Result<QueryObjects, String> {
        plan(ObjectQuery {
            conditions: vec![parse_condition(condition).unwrap()],
            order: order.into(),
            ..ObjectQuery::default()
        })
    }

    #[test]
    fn error_of_a_scan_names_the_index_to_declare() {
        let hint = |order| plan_of("size=1", order).unwrap().scan_too_large().hint;
        let lines = "[[class.index]]\nname = \"by-size-due\"\nfields = [\"size\", \"-due\"]";
        assert!(hint("-due").ends_with(lines), "{}", hint("-due"));
        assert!(hint("-at").ends_with("fields = [\"size\", \"-at\"]\ntimes = [\"at\"]"));
        let search = plan_of("name~=ben", "").unwrap().scan_too_large().hint;
        assert!(search.ends_with("fields = [\"name\"]\nwords = [\"name\"]"));
        let all = ObjectQuery::default().plan(&Class::default(), ClusterVersion::NEWEST);
        let all = all.unwrap();
        assert!(all.scan_too_large().hint.contains("any [[class.index]]"));
    }

    #[test]
    fn condition_for_times_needs_a_time() {
        for condition in [
            "at>2026-12-24",
            "at=\"2026-12-24T18:00:00+01:00\"",
            "at=null",
        ] {
            assert!(
                plan_of(condition, "").unwrap().conditions[0].is_time,
                "{condition}"
            );
        }
        assert!(!plan_of("due>2026-12-24", "").unwrap().conditions[0].is_time);
        assert!(
            plan_of("at>5", "")
                .unwrap_err()
                .contains("\"5\" is not a time")
        );
        assert!(
            plan_of("at^=2026-12-24", "")
                .unwrap_err()
                .contains("only compares texts")
        );
    }

    #[test]
    fn parts_of_a_query_are_limited() {
        let conditions = |count| ObjectQuery {
            conditions: vec![parse_condition("due>5").unwrap(); count],
            ..ObjectQuery::default()
        };
        let fields = |count: usize| {
            let fields = (0..count).map(|n| format!("f{n}")).collect();
            ObjectQuery {
                fields,
                ..ObjectQuery::default()
            }
        };
        let order = |bytes| ObjectQuery {
            order: ",".repeat(bytes),
            ..ObjectQuery::default()
        };
        let after = |bytes| ObjectQuery {
            after: vec![1_u8; bytes].into(),
            ..ObjectQuery::default()
        };
        for (query, one_more) in [
            (
                conditions(QUERY_CONDITIONS_MAX),
                conditions(QUERY_CONDITIONS_MAX + 1),
            ),
            (fields(QUERY_FIELDS_MAX), fields(QUERY_FIELDS_MAX + 1)),
            (order(ORDER_BYTES_MAX), order(ORDER_BYTES_MAX + 1)),
            (
                after(QUERY_POSITION_BYTES_MAX),
                after(QUERY_POSITION_BYTES_MAX + 1),
            ),
        ] {
            assert_eq!(query.check_limits(), Ok(()));
            assert!(plan(one_more).unwrap_err().ends_with("are allowed"));
        }
        let twice = ObjectQuery {
            fields: vec!["a".into(), "a".into()],
            ..ObjectQuery::default()
        };
        assert!(plan(twice).unwrap_err().contains("\"a\" twice"));
    }

    #[test]
    fn checksum_in_a_cursor_never_changes() {
        let plan = plan_of("at>2026-12-24", "-at").unwrap();
        assert_eq!(
            u64::from_be_bytes(plan.order_checksum()),
            0x73d9_b663_8bb7_48f7
        );
    }
}
