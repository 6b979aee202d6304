//! Imports many small objects with one request. [`Writer`] takes over each object that this request
//! does not settle, and has the retries.

use oprc_gateway::documents::BulkWriteResult;
use oprc_types::json::write_name;
use reqwest::Method;

use super::input::Entry;
use super::object::InputObject;
use super::reader::send_retried;
use super::writer::{Outcome, Writer, reason_of};
use crate::arguments::address::class_path;
use crate::client::own_key::own_key;
use crate::failure::{Failure, Result};
use crate::problem::Problem;

/// A larger object gains nothing from a shared request.
const OBJECT_BYTES_MAX: usize = 256 * 1024;

/// How far the import of an object is.
pub(super) enum Progress {
    /// No write has taken effect.
    Unwritten,
    /// The creation has failed, because the object exists.
    Exists,
    /// The write may have taken effect. With `--overwrite`, it has this idempotency key.
    Undecided(Option<String>),
    Finished(Outcome),
}

/// Writes those objects of `entries` that need only one commit. Their ids must be distinct. Returns
/// the progress of each entry.
pub(super) async fn write_together(
    writer: &Writer<'_>,
    entries: &mut [Entry<InputObject>],
) -> Vec<Progress> {
    let mut progress: Vec<_> = entries.iter().map(|_| Progress::Unwritten).collect();
    // A header says whether the values come from an export, so each kind needs a request.
    let mut kinds = [Vec::new(), Vec::new()];
    for (entry, progress) in entries.iter_mut().zip(&mut progress) {
        if let Ok(object) = &mut entry.content
            && object.bytes() <= OBJECT_BYTES_MAX
            && writer.is_one_write(object)
        {
            kinds[usize::from(object.was_stored)].push((&*object, progress));
        }
    }
    for objects in kinds.into_iter().filter(|objects| !objects.is_empty()) {
        send(writer, objects).await;
    }
    progress
}

/// Sends one request for objects of the same kind, and updates their progress.
async fn send(writer: &Writer<'_>, objects: Vec<(&InputObject, &mut Progress)>) {
    let mut body = br#"{"objects":{"#.to_vec();
    for (object, _) in &objects {
        write_name(&mut body, object.id.as_str());
        writer.write_document(&mut body, object);
    }
    body.extend_from_slice(b"}}");

    // A repeated creation finds an equal object, so only a replacement needs a stored outcome.
    let key = writer.overwrite.then(own_key);
    let request = writer.client.post(&class_path(writer.class, &["writes"]));
    let request = (writer.batch.write(request, objects[0].0.was_stored, body))
        .header("if-none-match", (!writer.overwrite).then_some("*"))
        .header("idempotency-key", key.as_ref());
    let result = request.read::<BulkWriteResult>().await;

    let retry_after = |failure: &Failure| match failure {
        Failure::Problem(problem) if problem.member("outcome") != "unknown" => Progress::Unwritten,
        Failure::Unreachable { .. } => Progress::Unwritten,
        _ => Progress::Undecided(key.clone()),
    };
    for (object, progress) in objects {
        *progress = match result.as_ref().map(|it| it.failed.get(object.id.as_str())) {
            Ok(None) => Progress::Finished(Outcome::Imported),
            Ok(Some(document)) => match failure_of(document.get()) {
                failure if failure.code() == "version-mismatch" => Progress::Exists,
                failure => reason_of(failure).map_or_else(
                    |failure| retry_after(&failure),
                    |reason| Progress::Finished(Outcome::Refused(reason)),
                ),
            },
            Err(failure) => retry_after(failure),
        };
    }
}

fn failure_of(document: &str) -> Failure {
    match Problem::parse(document.as_bytes()) {
        Some(problem) => Failure::Problem(Box::new(problem)),
        None => Failure::unexpected("a write has failed without a problem document"),
    }
}

/// Finishes the import of an object with requests of its own.
///
/// # Errors
/// A failure that the next objects would meet too.
pub(super) async fn finish(
    writer: &Writer<'_>,
    mut object: InputObject,
    progress: Progress,
) -> Result<Outcome> {
    let finished = match progress {
        Progress::Finished(outcome) => return Ok(outcome),
        Progress::Unwritten | Progress::Undecided(None) => {
            return Box::pin(writer.import(object)).await;
        }
        Progress::Exists => Box::pin(writer.import_existing(&mut object)).await,
        Progress::Undecided(Some(key)) => Box::pin(repeat(writer, &object, key)).await,
    };
    finished.or_else(|failure| reason_of(failure).map(Outcome::Refused))
}

/// Repeats a replacement with the same document and `key`, so that it takes effect once.
async fn repeat(writer: &Writer<'_>, object: &InputObject, key: String) -> Result<Outcome> {
    let mut body = Vec::new();
    writer.write_document(&mut body, object);
    let path = class_path(writer.class, &["objects", object.id.as_str()]);
    let request = writer.client.request(Method::PUT, &path);
    let request = writer.batch.write(request, object.was_stored, body);
    send_retried(&request.header("idempotency-key", Some(key))).await?;
    Ok(Outcome::Imported)
}
