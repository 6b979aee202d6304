//! `oprc backup restore-objects` and `oprc backup rewind`: write objects of a backup into a running cluster, as a client would.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use oprc_odgm::ObjectPart;
use oprc_types::catalog::STATE_VERSION_FIELD;
use oprc_types::id::ClassName;
use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, ETAG, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::backup_objects::read_objects;
use super::class_upgrade::state_version;
use super::point_in_time_restore::SelectedBackup;
use super::set::exact_value;
use crate::args::{Format, RestoreObjectsArgs};
use crate::client::{Client, JSON};
use crate::failure::Failure;
use crate::object_address::Address;
use crate::output;

/// Objects that are written at the same time.
const CONCURRENT_OBJECTS: usize = 16;

/// Writes objects of one class.
struct ObjectWriter {
    client: Client,
    class: ClassName,
    overwrite: bool,
    /// The class has a state version above 1, so each write must say which one its values have.
    needs_state_version: bool,
    /// Whether errors are printed as JSON.
    as_json: bool,
    /// Of the object that was written last. Its next part may follow, so it is not counted yet.
    last: Option<Progress>,
    counts: Counts,
}

/// What has become of the parts of an object so far.
#[derive(Clone)]
enum Progress {
    /// With the `ETag` after the last part.
    Written(HeaderValue),
    /// It existed, and was not changed.
    Existing,
    /// The error was printed.
    Failed,
}

/// What has become of the objects.
#[derive(Debug, Default, Serialize)]
struct Counts {
    restored: u64,
    /// They existed, and were not changed.
    existing: u64,
    failed: u64,
}

impl Counts {
    fn add(&mut self, object: Option<&Progress>) {
        match object {
            Some(Progress::Written(_)) => self.restored += 1,
            Some(Progress::Existing) => self.existing += 1,
            Some(Progress::Failed) => self.failed += 1,
            None => {}
        }
    }
}

pub(crate) async fn run(args: RestoreObjectsArgs) -> Result<(), Failure> {
    let RestoreObjectsArgs {
        dir,
        address,
        backup,
        at,
        overwrite,
        client,
    } = args;
    let format = client.output;
    let as_json = matches!(format, Format::Json);
    let mut writer = ObjectWriter::new(Client::new(&client)?, &address, overwrite, as_json);
    let selected = SelectedBackup::open(&dir, backup, at).await?;
    writer.needs_state_version = state_version(&writer.client, &address.class)
        .await
        .is_ok_and(|version| version > Some(1));
    read_objects(&selected, &address, async |parts| {
        writer.write(&parts).await
    })
    .await?;
    let mut counts = writer.counts;
    counts.add(writer.last.as_ref());
    match format {
        Format::Json => output::json(&counts)?,
        Format::Table => {
            let objects = if counts.restored == 1 {
                "object"
            } else {
                "objects"
            };
            output::line(&format!(
                "restored {} {objects} from {}",
                counts.restored, selected.title
            ))?;
        }
    }
    match (counts.failed, counts.existing) {
        (0, 0) => Ok(()),
        (0, existing) => Err(Failure::ExistingObjects(existing)),
        (failed, existing) => {
            if existing > 0 {
                Failure::ExistingObjects(existing).print(as_json);
            }
            Err(Failure::FailedObjects(failed))
        }
    }
}

impl ObjectWriter {
    fn new(client: Client, address: &Address, overwrite: bool, as_json: bool) -> Self {
        Self {
            client,
            class: address.class.clone(),
            overwrite,
            needs_state_version: false,
            as_json,
            last: None,
            counts: Counts::default(),
        }
    }

    /// Writes parts of objects, which follow those of the call before.
    async fn write(&mut self, parts: &[ObjectPart]) -> Result<(), Failure> {
        let objects: Vec<&[ObjectPart]> = parts.chunk_by(|_, next| !next.is_first).collect();
        let writes: Vec<_> = objects
            .iter()
            .map(|parts| self.write_object(parts))
            .collect();
        let written: Vec<Option<Progress>> = stream::iter(writes)
            .buffered(CONCURRENT_OBJECTS)
            .try_collect()
            .await?;
        for (parts, progress) in objects.iter().zip(written) {
            if parts.first().is_some_and(|part| part.is_first) {
                self.counts.add(self.last.as_ref());
            }
            self.last = progress;
        }
        Ok(())
    }

    /// Writes consecutive parts of one object. Prints a failure that may concern only this object, and skips its other parts.
    async fn write_object(&self, parts: &[ObjectPart]) -> Result<Option<Progress>, Failure> {
        let mut progress = self.last.clone();
        for part in parts {
            let etag = match &progress {
                _ if part.is_first => None,
                Some(Progress::Written(etag)) => Some(etag.clone()),
                _ => break,
            };
            progress = Some(match self.write_part(part, etag).await {
                Ok(written) => written,
                Err(failure) if concerns_all_objects(&failure) => return Err(failure),
                Err(failure) => {
                    let object = format!("{}/{}", self.class.as_str(), part.object.as_str());
                    let operation = if part.is_first {
                        format!("cannot restore {object}")
                    } else {
                        format!("{object} is restored only in part")
                    };
                    Failure::operation(operation, failure).print(self.as_json);
                    Progress::Failed
                }
            });
        }
        Ok(progress)
    }

    /// Writes one part. `etag` is that after the part before; `None` for the first part.
    async fn write_part(
        &self,
        part: &ObjectPart,
        etag: Option<HeaderValue>,
    ) -> Result<Progress, Failure> {
        let path = [
            "classes",
            self.class.as_str(),
            "objects",
            part.object.as_str(),
        ];
        let request = match etag {
            None if self.overwrite => self.client.request(Method::PUT, &path),
            None => self
                .client
                .request(Method::PUT, &path)
                .header(IF_NONE_MATCH, "*"),
            // No other client may have changed the object since its first part.
            Some(etag) => self
                .client
                .request(Method::PATCH, &path)
                .header(IF_MATCH, etag),
        };
        let mut fields: Map<String, Value> = part
            .fields
            .iter()
            .map(|field| (field.key.clone(), exact_value(&field.value)))
            .collect();
        if self.needs_state_version {
            let version = Value::from(part.state_version);
            fields.insert(STATE_VERSION_FIELD.to_owned(), version);
        }
        let request = request
            .header(CONTENT_TYPE, JSON)
            .body(json!({ "fields": fields, "expires_at_ms": part.expires_at_ms }).to_string());
        match self.client.send(request).await {
            Ok(response) => {
                let absent = || self.client.unexpected_response("a write has no ETag");
                let etag = response.headers.get(ETAG).cloned().ok_or_else(absent)?;
                Ok(Progress::Written(etag))
            }
            Err(Failure::Problem(problem))
                if part.is_first && problem.member("code") == "version-mismatch" =>
            {
                Ok(Progress::Existing)
            }
            Err(failure) => Err(failure),
        }
    }
}

/// Whether the writes of other objects would fail alike.
fn concerns_all_objects(failure: &Failure) -> bool {
    match failure {
        Failure::Problem(problem) => matches!(
            problem.member("code"),
            "unauthenticated" | "denied" | "not-found" | "suspended" | "disk-full" | "no-quorum"
        ),
        // A server can close the connection while it receives a body that is too large.
        Failure::Transport { .. } => false,
        _ => true,
    }
}
