//! `oprc backup restore-objects` and `oprc rewind`: write objects of a backup into a running cluster, as a client would.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use oprc_odgm::ObjectPart;
use oprc_types::id::ClassName;
use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, ETAG, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::backup_objects::read_objects;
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
    /// The `ETag` of the object that was written last, whose next part may follow. `None` if it was not changed.
    last: Option<HeaderValue>,
    counts: Counts,
}

/// What has become of the objects.
#[derive(Debug, Default, Serialize)]
struct Counts {
    restored: u64,
    /// They existed, and were not changed.
    existing: u64,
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
    let mut writer = ObjectWriter::new(Client::new(&client)?, &address, overwrite);
    let selected = SelectedBackup::open(&dir, backup, at).await?;
    read_objects(&selected, &address, async |parts| {
        writer.write(&parts).await
    })
    .await?;
    let counts = writer.counts;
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
    if counts.existing > 0 {
        Err(Failure::ExistingObjects(counts.existing))
    } else {
        Ok(())
    }
}

impl ObjectWriter {
    fn new(client: Client, address: &Address, overwrite: bool) -> Self {
        Self {
            client,
            class: address.class.clone(),
            overwrite,
            last: None,
            counts: Counts::default(),
        }
    }

    /// Writes parts of objects, which follow those of the call before.
    async fn write(&mut self, parts: &[ObjectPart]) -> Result<(), Failure> {
        if parts.is_empty() {
            return Ok(());
        }
        let mut last = self.last.take();
        let objects: Vec<&[ObjectPart]> = parts.chunk_by(|_, next| !next.is_first).collect();
        let writes: Vec<_> = objects
            .iter()
            .map(|parts| self.write_object(parts, last.take()))
            .collect();
        let written: Vec<Option<HeaderValue>> = stream::iter(writes)
            .buffered(CONCURRENT_OBJECTS)
            .try_collect()
            .await?;
        for (parts, etag) in objects.iter().zip(&written) {
            let is_new = parts.first().is_some_and(|part| part.is_first);
            self.counts.restored += u64::from(is_new && etag.is_some());
            self.counts.existing += u64::from(is_new && etag.is_none());
        }
        self.last = written.into_iter().next_back().flatten();
        Ok(())
    }

    /// Writes consecutive parts of one object. `etag` is that after the part before. Returns the `ETag` after the last part;
    /// `None` if the object existed and was not changed.
    async fn write_object(
        &self,
        parts: &[ObjectPart],
        mut etag: Option<HeaderValue>,
    ) -> Result<Option<HeaderValue>, Failure> {
        for part in parts {
            let path = [
                "classes",
                self.class.as_str(),
                "objects",
                part.object.as_str(),
            ];
            let request = match (part.is_first, etag) {
                (true, _) if self.overwrite => self.client.request(Method::PUT, &path),
                (true, _) => self
                    .client
                    .request(Method::PUT, &path)
                    .header(IF_NONE_MATCH, "*"),
                // No other client may have changed the object since its first part.
                (false, Some(etag)) => self
                    .client
                    .request(Method::PATCH, &path)
                    .header(IF_MATCH, etag),
                (false, None) => return Ok(None),
            };
            let fields: Map<String, Value> = part
                .fields
                .iter()
                .map(|field| (field.key.clone(), exact_value(&field.value)))
                .collect();
            let request = request
                .header(CONTENT_TYPE, JSON)
                .body(json!({ "fields": fields }).to_string());
            etag = match self.client.send(request).await {
                Ok(response) => {
                    let absent = || self.client.unexpected_response("a write has no ETag");
                    Some(response.headers.get(ETAG).cloned().ok_or_else(absent)?)
                }
                Err(Failure::Problem(problem))
                    if part.is_first && problem.member("code") == "version-mismatch" =>
                {
                    None
                }
                Err(failure) => return Err(failure),
            };
        }
        Ok(etag)
    }
}
