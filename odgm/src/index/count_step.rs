//! One request of a count, which takes milliseconds. The coordinator sends as many as it needs.

use std::ops::Range;

use oprc_types::id::ClassId;
use oprc_types::limits::{COUNT_STEP_MAX, MIB, PAGE_BYTES_MAX};
use oprc_types::wire::QueryObjects;

use super::aggregates::{Aggregator, Source};
use super::candidates::Candidates;
use super::query_rows::{QueriedPartition, Row, RowMerge, parse_row};
use crate::error::OdgmError;
use crate::storage::read_meter::{self, Pieces};

/// A count ends its step when it has read this many bytes.
const COUNT_STEP_BYTES_MAX: u64 = 16 * MIB as u64;

/// What one request of a count has counted so far.
pub(super) struct CountStep<'q> {
    query: &'q QueryObjects,
    pub(super) candidates: Candidates<'q>,
    pub(super) aggregator: Option<Aggregator<'q>>,
    pub(super) count: u64,
    pub(super) pieces: Pieces,
    rows: u32,
    /// The [`read_meter::bytes_read`] at which the step ends.
    bytes_end: u64,
}

impl<'q> CountStep<'q> {
    pub(super) fn new(class: ClassId, query: &'q QueryObjects) -> Result<Self, OdgmError> {
        let aggregates = query.aggregates.as_deref();
        Ok(Self {
            query,
            candidates: Candidates::new(class, query)?,
            aggregator: (aggregates.map(|it| Aggregator::new(query, it))).transpose()?,
            count: 0,
            pieces: Pieces::begin(),
            rows: 0,
            bytes_end: read_meter::bytes_read() + COUNT_STEP_BYTES_MAX,
        })
    }

    /// A step is not over before its first row.
    pub(super) fn is_over(&self) -> bool {
        let limit = u64::from(self.query.limit.max(1));
        self.count + self.candidates.outdated.len() as u64 >= limit
            || self.rows >= COUNT_STEP_MAX
            || (self.aggregator.as_ref()).is_some_and(|it| it.bytes >= PAGE_BYTES_MAX)
            || (self.rows > 0 && read_meter::bytes_read() >= self.bytes_end)
    }

    /// Counts rows of the `merged` partitions until the step is over. Returns the position of the
    /// last row, which is empty if no more follow.
    pub(super) async fn count(
        &mut self,
        rows: &mut RowMerge<'_>,
        partitions: &[QueriedPartition],
        merged: &Range<usize>,
    ) -> Result<Vec<u8>, OdgmError> {
        let may_expire = rows.has_expiry() && !self.query.conditions.is_empty();
        let is_plain = !may_expire && !self.candidates.need_objects() && self.aggregator.is_none();
        while let Some(row) = rows.first() {
            let partition = merged.start + row.partition;
            let is_match = is_plain || self.add(row, partitions, partition, may_expire)?;
            self.count += u64::from(is_match);
            self.rows += 1;

            let last = self.is_over().then(|| row.bytes.position.clone());
            rows.advance()?;
            if let Some(last) = last.filter(|_| rows.first().is_some()) {
                return Ok(last);
            }
            self.pieces.yield_if_due().await;
        }
        Ok(Vec::new())
    }

    /// Returns whether the object of a row matches, and then adds it to the aggregates.
    fn add(
        &mut self,
        row: &Row,
        partitions: &[QueriedPartition],
        partition: usize,
        may_expire: bool,
    ) -> Result<bool, OdgmError> {
        let (id, tag) = parse_row(&row.bytes.object)?;
        let source = Source { partition, id };
        if !self.candidates.need_objects() && (tag.is_some() || !may_expire) {
            let Some(aggregator) = &mut self.aggregator else {
                return Ok(true);
            };
            if aggregator.add_row(&row.bytes.position, source)? {
                return Ok(true);
            }
        }

        let is_used = self.aggregator.is_some();
        let matched = (self.candidates).check(&partitions[partition], row, id, is_used)?;
        if let Some((aggregator, matched)) = self.aggregator.as_mut().zip(matched.as_ref()) {
            aggregator.add_object(&matched.object, source)?;
        }
        Ok(matched.is_some())
    }
}
