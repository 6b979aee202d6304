//! A query with the form of its result.

use super::declared_fields::{DeclaredState, check_any_version};
use super::{Aggregation, Include, ObjectQuery};
use crate::catalog::Class;
use crate::error::Problem;
use crate::version::{ClusterVersion, Feature};
use crate::wire::{Condition, ConditionOperator, QueryMatch, QueryObjects};

/// A query of a client or a guest. It is not checked against a class yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryRequest {
    /// The objects to find.
    pub query: ObjectQuery,
    /// What to return.
    pub output: QueryOutput,
    /// The referenced objects that the sender reads after the page.
    pub includes: Vec<Include>,
    /// Whether the query may run without an index.
    pub may_scan: bool,
    /// Whether a transaction commits even if the result has changed in the meantime.
    pub is_unchecked: bool,
}

/// What a query returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueryOutput {
    /// Up to this many objects, with the fields that they have stored. The page can be shorter
    /// although more objects follow, but it then has at least one object.
    Page(usize),
    /// All objects up to the limit, with initial values for the fields that they lack. A result
    /// above [`crate::limits::QUERY_ITEMS_MAX`] or [`crate::limits::QUERY_BYTES_MAX`] is an error.
    Objects(Option<usize>),
    /// The number of objects, up to this maximum.
    Count(u64),
    /// Totals for each group of objects.
    Aggregate(Aggregation),
}

impl Include {
    /// The query of [`Self::class`] that reads what these objects refer to. `is_unchecked` is that
    /// of the query which has found them.
    ///
    /// # Errors
    /// `invalid` if they refer to too many objects.
    pub fn request(
        &self,
        found: &[QueryMatch],
        is_unchecked: bool,
    ) -> Result<QueryRequest, Problem> {
        let query = ObjectQuery {
            ids: Some(self.ids_in(found)?),
            fields: self.fields.clone(),
            ..ObjectQuery::default()
        };
        Ok(QueryRequest {
            is_unchecked,
            ..QueryRequest::new(query, QueryOutput::Objects(None), false)
        })
    }
}

impl QueryRequest {
    /// A query that a transaction validates.
    pub fn new(query: ObjectQuery, output: QueryOutput, may_scan: bool) -> Self {
        Self {
            query,
            output,
            includes: Vec::new(),
            may_scan,
            is_unchecked: false,
        }
    }

    /// Plans the query for its output, as [`ObjectQuery::plan`] does.
    ///
    /// # Errors
    /// Those of [`ObjectQuery::plan`]; `missing-index` for a scan that the request does not allow.
    pub fn plan(&self, class: &Class, active: ClusterVersion) -> Result<QueryObjects, Problem> {
        let plan = match &self.output {
            QueryOutput::Page(_) | QueryOutput::Objects(_) => {
                let state = DeclaredState::new(class.state.as_ref());
                for Include { path, .. } in &self.includes {
                    check_any_version(class, &state, |state| state.check_reference(path))?;
                }
                self.query.clone().plan(class, active)?
            }
            QueryOutput::Count(_) => self.plan_total(class, active, None)?,
            QueryOutput::Aggregate(wanted) => self.plan_total(class, active, Some(wanted))?,
        };
        if plan.is_scan && !self.may_scan {
            return Err(plan.scan_not_allowed());
        }
        Ok(plan)
    }

    /// Plans a count or an aggregate, whose result does not depend on the order. If it lacks an
    /// index, the order still belongs in the hint: that index then serves the query's pages too.
    fn plan_total(
        &self,
        class: &Class,
        active: ClusterVersion,
        aggregation: Option<&Aggregation>,
    ) -> Result<QueryObjects, Problem> {
        let plan_in = |order: &str| {
            let query = ObjectQuery {
                order: order.to_owned(),
                ..self.query.clone()
            };
            query.plan_with(class, active, aggregation.map(Aggregation::aggregates))
        };
        let mut plan = plan_in("")?;
        if plan.is_scan && !self.query.order.is_empty() {
            plan = plan_in(&self.query.order).unwrap_or(plan);
        }

        // Only a merge finds the objects that match several elements.
        let operator = plan.alternatives().map(Condition::operator);
        Ok(QueryObjects {
            is_reversed: false,
            is_merged: operator == Some(ConditionOperator::HasAny),
            is_by_partition: active.has(Feature::QueryOperators),
            ..plan
        })
    }
}
