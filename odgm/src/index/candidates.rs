//! Decides about the objects whose rows a query finds, where the rows alone do not, and remembers
//! what that has read.

use oprc_types::id::{ClassId, ObjectId};
use oprc_types::indexes::search_terms::Search;
use oprc_types::indexes::{ComputedPath, IndexField};
use oprc_types::wire::{ComparedField, QueryObjects};

use super::filter::Predicate;
use super::own_writes::QueriedObject;
use super::query_rows::{QueriedPartition, Row};
use super::search::inexact_searches;
use crate::error::OdgmError;
use crate::storage::read_meter;

/// The checks of one request, and their findings so far.
pub(super) struct Candidates<'q> {
    class: ClassId,
    query: &'q QueryObjects,
    searches: Vec<(IndexField<'q>, Search)>,
    filter: Option<Predicate<'q>>,
    /// The objects that need an upgrade before the query can have a result.
    pub(super) outdated: Vec<ObjectId>,
    /// The objects that can change the result while they keep their rows.
    pub(super) inspected: Vec<String>,
    /// The number of objects that were read.
    pub(super) objects_read: u64,
    /// The time until the first field expires that a filter or an aggregate has read.
    pub(super) expires_in_ms: Option<u64>,
}

/// An object that belongs to the result.
pub(super) struct Match<'p> {
    pub(super) object: QueriedObject<'p>,
    /// The time until the first field expires that the conditions compare.
    pub(super) expires_in_ms: Option<u64>,
}

impl<'q> Candidates<'q> {
    pub(super) fn new(class: ClassId, query: &'q QueryObjects) -> Result<Self, OdgmError> {
        let filter = query.filter.as_deref();
        Ok(Self {
            class,
            query,
            searches: inexact_searches(&query.index, &query.conditions),
            filter: (filter.map(|it| Predicate::new(it, &query.compared))).transpose()?,
            outdated: Vec::new(),
            inspected: Vec::new(),
            objects_read: 0,
            expires_in_ms: None,
        })
    }

    /// Whether only its object tells if a row belongs to the result.
    pub(super) fn need_objects(&self) -> bool {
        self.compare_values() || self.query.listed.is_some()
    }

    fn compare_values(&self) -> bool {
        self.filter.is_some() || !self.searches.is_empty()
    }

    /// The number of objects that the filter has examined.
    pub(super) fn examined(&self) -> u64 {
        self.filter.as_ref().map_or(0, |_| self.objects_read)
    }

    /// Reads the object of a row, and returns it if it matches. `is_used` tells whether the caller
    /// needs values of the object, which must then be in the current state version.
    pub(super) fn check<'p>(
        &mut self,
        partition: &'p QueriedPartition,
        row: &Row,
        id: &'p str,
        is_used: bool,
    ) -> Result<Option<Match<'p>>, OdgmError> {
        let query = self.query;
        let object = match query.listed {
            Some(_) => partition.find(self.class, id)?,
            None => Some(partition.object(self.class, id)?),
        };
        let Some(object) = object else {
            return Ok(None);
        };
        self.objects_read += 1;

        let compared = || query.compared.iter().map(ComparedField::parsed);
        let returned = query.computed_fields.iter().map(String::as_str);
        let computed = compared().flat_map(IndexField::computed_paths);
        let computed = computed.chain(returned.map(ComputedPath::parse));
        if (is_used || self.compare_values())
            && (object.is_outdated_in(&query.index)? || object.lacks_any(computed)?)
        {
            self.outdated.push(object.id()?);
            return Ok(None);
        }
        if self.compare_values() || query.aggregates.is_some() {
            self.inspected.push(id.to_owned());
        }
        for field in compared() {
            let left_ms = object.time_left_ms([field.key()])?.filter(|ms| *ms > 0);
            self.expires_in_ms = left_ms.into_iter().chain(self.expires_in_ms).min();
        }

        let fields = query.conditions.iter().map(|it| &it.field);
        let left_ms = object.time_left_ms(fields.map(|it| IndexField::ascending(it).key()))?;
        // A computed row has the current values, which have passed the searches.
        let is_current = row.is_computed || (left_ms != Some(0) && self.is_searched(&object)?);
        let is_match = match &self.filter {
            Some(filter) if is_current => filter.matches(&object)?,
            _ => is_current,
        };
        Ok(is_match.then(|| Match {
            object,
            expires_in_ms: left_ms.filter(|left_ms| *left_ms > 0),
        }))
    }

    /// Whether the object passes the searches that its rows cannot decide.
    fn is_searched(&self, object: &QueriedObject<'_>) -> Result<bool, OdgmError> {
        for (field, search) in &self.searches {
            let content = object.value(field.key())?;
            read_meter::count(content.as_deref().map_or(0, <[u8]>::len));
            if !search.matches(&field.value(content.as_deref())) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
