//! Checks and records the state version of the object of a turn.

use bytes::Bytes;
use oprc_types::catalog::{IMPORT_FIELD, STATE_VERSION_FIELD, stored_state_version};
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;

use super::store_data::StoreData;

/// Checks that the class can run on the object of a turn, and returns the state version of that.
/// `None` if it does not exist, or the class does not declare its state.
///
/// # Errors
/// `conflict` if the object has a higher version, `suspended` if its import has not ended.
pub(crate) fn check_stored(data: &mut StoreData) -> Result<Option<u32>, Problem> {
    let current = data.call.state_version;
    if current == 0 || !data.access.exists() {
        return Ok(None);
    }
    data.access.set_upgrading(true);
    let stored = check_whole(data).and_then(|()| stored_version(data));
    data.access.set_upgrading(false);
    let stored = stored?;
    if stored > current {
        return Err(too_new(stored, current));
    }
    Ok(Some(stored))
}

/// Stores the state version of the class in the object of a turn, unless the object has it or does
/// not exist.
pub(crate) fn record_version(data: &mut StoreData) -> Result<(), Problem> {
    let current = data.call.state_version;
    if current > 1 && data.access.exists() && stored_version(data)? != current {
        data.access
            .set(version_key()?, Bytes::from(current.to_string()))?;
    }
    Ok(())
}

/// Refuses an object that is imported only in part. A method would take initial values for the
/// missing fields, and a repeated import would discard its writes.
fn check_whole(data: &mut StoreData) -> Result<(), Problem> {
    if data.access.get(&FieldKey::parse(IMPORT_FIELD)?)?.is_none() {
        return Ok(());
    }
    let problem = Problem::not_run(Code::Suspended, "the object is imported only in part");
    Err(problem.hint("wait for `oprc class import`, or repeat it if it was interrupted"))
}

fn stored_version(data: &mut StoreData) -> Result<u32, Problem> {
    stored_state_version(data.access.get(&version_key()?)?.as_deref())
}

fn version_key() -> Result<FieldKey, Problem> {
    Ok(FieldKey::parse(STATE_VERSION_FIELD)?)
}

fn too_new(stored: u32, current: u32) -> Problem {
    let detail = format!(
        "the object has the state version {stored}, and the deployed code knows only {current}"
    );
    Problem::not_run(Code::Conflict, detail).hint(format!(
        "deploy code with the state version {stored} or a higher one"
    ))
}
