//! The index of objects by their state version. Each class with a state version above 1 has it
//! beside its own indexes, so that a host finds the objects that still need an upgrade without
//! reading the others.

use bytes::Bytes;
use oprc_types::catalog::{Class, Index, STATE_VERSION_FIELD};
use oprc_types::id::ObjectId;
use oprc_types::wire::{Condition, ConditionOperator, QueryMatch, QueryObjects};

use super::query::QueryReader;
use crate::error::OdgmError;

/// An object with another state version than its class.
#[derive(Debug)]
pub struct OutdatedObject {
    /// The object's id.
    pub id: ObjectId,
    /// Where [`QueryReader::outdated_objects`] continues after this object.
    pub position: Bytes,
}

/// The index, if the class needs it.
pub(crate) fn state_version_index(class: &Class) -> Option<Index> {
    (class.state_version() > 1).then(definition)
}

fn definition() -> Index {
    Index {
        name: STATE_VERSION_FIELD.to_owned(),
        fields: vec![STATE_VERSION_FIELD.to_owned()],
        ..Index::default()
    }
}

impl QueryReader {
    /// Returns up to `items` objects that do not have the state version `current`, from the
    /// position `after` on. `None` while a partition builds the index.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn outdated_objects(
        &self,
        current: u32,
        after: Bytes,
        items: usize,
    ) -> Result<Option<Vec<OutdatedObject>>, OdgmError> {
        if current <= 1 {
            return Ok(Some(Vec::new()));
        }

        let query = QueryObjects {
            index: definition(),
            conditions: vec![Condition {
                field: STATE_VERSION_FIELD.to_owned(),
                operator: ConditionOperator::NotEqual as i32,
                value: current.to_string(),
                ..Condition::default()
            }],
            after,
            ..QueryObjects::default()
        };
        let page = self.query(&query, items)?;
        page.map(|(found, _)| found.into_iter().map(outdated).collect())
            .transpose()
    }
}

fn outdated(found: QueryMatch) -> Result<OutdatedObject, OdgmError> {
    let id = ObjectId::parse(&found.object.id);
    Ok(OutdatedObject {
        id: id.map_err(|error| OdgmError::corrupt("an index row", error))?,
        position: found.position,
    })
}
