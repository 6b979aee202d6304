//! The copy of one unit test's objects. Changes reach the server only when a query needs them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use oprc_odgm::{Odgm, unique_key};
use oprc_types::catalog::Index;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::MIB;
use serde::Deserialize;
use serde_json::value::{RawValue, to_raw_value};

use super::classes::{self, Schemas, failure, stored_name};
use crate::arguments::address::class_path;
use crate::client::{Client, Request, Response, retried};
use crate::commands::objects::parts::{Batch, Part, PartEffect};
use crate::failure::{Failure, Result, during};

/// Objects that are written at the same time, so that they share log entries.
const CONCURRENT_WRITES: usize = 16;
/// A write ends with the field that makes it reach one of these sizes.
const PART_BYTES: usize = MIB;
const PART_FIELDS: usize = 1_000;
/// Time for which a request is retried, as while the indexes of new classes are being built.
const RETRY_TIME: Duration = Duration::from_secs(30);

/// The JSON text of each field, by key.
type Fields = BTreeMap<String, String>;
/// The members of a JSON object. They stay text, so that numbers keep all their digits.
type Members = BTreeMap<String, Box<RawValue>>;

/// The new state of an object.
#[derive(Deserialize)]
pub(super) struct ObjectChange {
    class: String,
    id: String,
    /// `None` if the object no longer exists.
    fields: Option<Fields>,
}

/// The objects of one test, and later those of another test.
pub(super) struct World {
    number: u32,
    /// The unique indexes, by class.
    unique: BTreeMap<String, Vec<Index>>,
    /// By class and id.
    objects: BTreeMap<String, BTreeMap<ObjectId, Fields>>,
    /// The objects whose latest change the server does not have.
    unwritten: BTreeSet<(String, ObjectId)>,
}

impl World {
    /// Creates a world without objects.
    ///
    /// # Errors
    /// Those of [`classes::deploy`].
    pub(super) async fn create(
        odgm: &Odgm,
        number: u32,
        dir: &Path,
        schemas: &Schemas,
    ) -> Result<Self> {
        Ok(Self {
            number,
            unique: classes::deploy(odgm, number, dir, schemas).await?,
            objects: BTreeMap::new(),
            unwritten: BTreeSet::new(),
        })
    }

    /// Records changes.
    ///
    /// # Errors
    /// An id is not valid.
    pub(super) fn change(&mut self, changes: Vec<ObjectChange>) -> Result<()> {
        for ObjectChange { class, id, fields } in changes {
            let id = ObjectId::parse(&id).map_err(during("copying an object"))?;
            let objects = self.objects.entry(class.clone()).or_default();
            match fields {
                Some(fields) => objects.insert(id.clone(), fields),
                None => objects.remove(&id),
            };
            self.unwritten.insert((class, id));
        }
        Ok(())
    }

    /// Checks the unique indexes of all classes.
    ///
    /// # Errors
    /// `unique-violation`; `invalid` for a value that a unique index cannot compare.
    pub(super) fn check_unique(&self) -> Result<()> {
        for (class, objects) in &self.objects {
            for index in self.unique.get(class).into_iter().flatten() {
                check_index(class, index, objects).map_err(failure)?;
            }
        }
        Ok(())
    }

    /// Runs a query with the rules of a guest, and returns the JSON of its result.
    ///
    /// # Errors
    /// Those of the query, and those of copying the objects to the server.
    pub(super) async fn query(
        &mut self,
        client: &Client,
        class: &ClassName,
        request: &str,
    ) -> Result<String> {
        let batch = Batch::new("unit test", true);
        stream::iter(&self.unwritten)
            .map(Ok::<_, Failure>)
            .try_for_each_concurrent(CONCURRENT_WRITES, |(class, id)| {
                self.write(client, class, id, &batch)
            })
            .await?;
        self.unwritten.clear();

        let request = for_world(request, self.number).map_err(during("reading the query"))?;
        let class = stored_name(class.as_str(), self.number)?;
        let request = client.post(&class_path(&class, &["query"])).json(&request);
        Ok(String::from_utf8_lossy(&send(&request).await?.body).into_owned())
    }

    /// Replaces or deletes the server's copy of an object.
    async fn write(
        &self,
        client: &Client,
        class: &str,
        id: &ObjectId,
        batch: &Batch,
    ) -> Result<()> {
        let fields = self.objects.get(class).and_then(|objects| objects.get(id));
        let class = stored_name(class, self.number)?;
        let Some(fields) = fields else {
            let request = client.delete(&class_path(&class, &["objects", id.as_str()]));
            return match send(&request).await {
                Err(failure) if failure.code() != "not-found" => Err(failure),
                _ => Ok(()),
            };
        };

        let mut effect = PartEffect::Replace(None);
        for part in parts(fields) {
            let request = part.into_request(client, &class, id, &effect, batch);
            effect = PartEffect::Extend(send(&request).await?.etag()?);
        }
        Ok(())
    }
}

async fn send(request: &Request<'_>) -> Result<Response> {
    let is_passing = |failure: &Failure| matches!(failure.code(), "unavailable" | "overloaded");
    retried(RETRY_TIME, is_passing, || request.send()).await
}

/// Divides the fields of an object into at least one write.
fn parts(fields: &Fields) -> Vec<Part> {
    let (mut parts, mut part) = (Vec::new(), Part::default());
    let (mut count, mut bytes) = (0, 0);
    for (key, value) in fields {
        if count >= PART_FIELDS || bytes >= PART_BYTES {
            parts.push(take(&mut part));
            (count, bytes) = (0, 0);
        }
        part.set(key, value.as_bytes(), None);
        count += 1;
        bytes += value.len();
    }
    parts.push(part);
    parts
}

/// Makes a guest's request include the classes of its world. Unlike a guest, a client may scan
/// unless it sets `scan` to false.
fn for_world(request: &str, world: u32) -> serde_json::Result<Members> {
    let mut request: Members = serde_json::from_str(request)?;
    if request.get("scan").is_none_or(|scan| scan.get() != "true") {
        request.insert("scan".to_owned(), to_raw_value(&false)?);
    }
    if let Some(json) = request.get_mut("include") {
        let mut includes: Option<BTreeMap<String, Members>> = serde_json::from_str(json.get())?;
        let all = includes.iter_mut().flat_map(BTreeMap::values_mut);
        for class in all.filter_map(|include| include.get_mut("class")) {
            let name: String = serde_json::from_str(class.get())?;
            *class = to_raw_value(&format!("{name}{}", classes::suffix(world)))?;
        }
        *json = to_raw_value(&includes)?;
    }
    Ok(request)
}

fn check_index(
    class: &str,
    index: &Index,
    objects: &BTreeMap<ObjectId, Fields>,
) -> Result<(), Problem> {
    let mut holders = BTreeMap::new();
    for (id, fields) in objects {
        let value = |key: &str| Ok(fields.get(key).cloned().map(Bytes::from));
        if let Some(key) = unique_key(index, value)?
            && let Some(other) = holders.insert(key, id)
        {
            let detail = format!(
                "{class}/{other} and {class}/{id} would have the same value in the unique index {}",
                index.name
            );
            return Err(Problem::new(Code::UniqueViolation, detail));
        }
    }
    Ok(())
}
