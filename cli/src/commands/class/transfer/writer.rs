//! Imports one object, in a way that is safe to interrupt and to repeat.
//!
//! | the cluster has | the import |
//! | --- | --- |
//! | no such object | creates it |
//! | an equal one | leaves it |
//! | one with the [`IMPORT_FIELD`] | replaces it |
//! | another one | refuses, or replaces it with `--overwrite` |
//!
//! An object that fits the write limits of its class is one commit. Of several commits, the first
//! sets that field and the last deletes it.

use std::hash::{BuildHasher as _, RandomState};
use std::mem;

use oprc_gateway::documents::ClassDocument;
use oprc_types::catalog::{IMPORT_FIELD, STATE_VERSION_FIELD};
use oprc_types::clock::now_ms;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::{KIB, MIB};

use super::line::StoredField;
use super::object::InputObject;
use super::reader::{read_object, send_retried};
use crate::arguments::address::class_path;
use crate::client::Client;
use crate::client::own_key::own_key;
use crate::commands::objects::parts::{
    Batch, Part, PartEffect, concerns_all_objects, write_document,
};
use crate::failure::{Failure, Result};

/// The size of a write. Its body stays within the gateway's limit even if it consists of escapes.
const WRITE_BYTES_MAX: usize = 4 * MIB;
/// What a write has before its first field: room for the state version and [`IMPORT_FIELD`].
const RESERVED: WriteSize = WriteSize {
    keys: 2,
    bytes: 128,
};
/// More than the timer of a field counts for `write_kib`, apart from its keys and ids.
const TIMER_OVERHEAD_BYTES: usize = 256;

/// What has become of an object.
pub(super) enum Outcome {
    Imported,
    /// The cluster has the same values already.
    Unchanged,
    /// Its time is over.
    Expired,
    /// With the reason, which concerns no other object.
    Refused(String),
}

/// What a write counts for the limits `write_keys` and `write_kib`.
#[derive(Clone, Copy)]
struct WriteSize {
    keys: usize,
    bytes: usize,
}

impl WriteSize {
    /// The size with one more field. The record of a time repeats the key, and a timer has both
    /// the key and the id twice.
    fn with(self, id: &ObjectId, field: &StoredField) -> Self {
        let mut bytes = self.bytes + 2 * field.key.len() + 1 + field.value.len();
        if field.expires_at_ms.is_some() {
            bytes += 2 * (field.key.len() + id.as_str().len()) + TIMER_OVERHEAD_BYTES;
        }
        Self {
            keys: self.keys + 1,
            bytes,
        }
    }

    fn exceeds(self, max: Self) -> bool {
        self.keys > max.keys || self.bytes > max.bytes
    }
}

/// Writes objects of one class.
pub(super) struct Writer<'a> {
    pub(super) client: &'a Client,
    pub(super) class: &'a ClassName,
    deployed: &'a ClassDocument,
    pub(super) overwrite: bool,
    pub(super) batch: Batch,
    size_max: WriteSize,
}

impl<'a> Writer<'a> {
    pub(super) fn new(
        client: &'a Client,
        class: &'a ClassName,
        deployed: &'a ClassDocument,
        overwrite: bool,
        batch: Batch,
    ) -> Result<Self> {
        let limit = |key: &str| {
            let limit = deployed.limits.get(key).map(|limit| *limit as usize);
            // The server shows the limits of a class only to callers that may read it.
            limit.ok_or_else(|| {
                Failure::Unsuccessful(
                    format!("this key may not read the limits of {class}"),
                    "an import needs the scopes read and write",
                )
            })
        };
        let size_max = WriteSize {
            keys: limit("write_keys")?,
            bytes: WRITE_BYTES_MAX.min(limit("write_kib")? * KIB),
        };
        Ok(Self {
            client,
            class,
            deployed,
            overwrite,
            batch,
            size_max,
        })
    }

    /// Imports an object.
    ///
    /// # Errors
    /// A failure that the next objects would meet too.
    pub(super) async fn import(&self, mut object: InputObject) -> Result<Outcome> {
        if let Some(outcome) = self.without_write(&mut object)? {
            return Ok(outcome);
        }
        match self.write(&mut object, PartEffect::Create).await {
            Err(failure) if failure.code() == "version-mismatch" => {
                self.import_existing(&mut object).await
            }
            written => written,
        }
        .or_else(|failure| reason_of(failure).map(Outcome::Refused))
    }

    /// The outcome of an object that is not to be written.
    fn without_write(&self, object: &mut InputObject) -> Result<Option<Outcome>> {
        if object.expires_at_ms.is_some_and(|at_ms| at_ms <= now_ms()) {
            return Ok(Some(Outcome::Expired));
        }
        Ok(self.misfit(object)?.map(Outcome::Refused))
    }

    /// Whether the object has one line, and is to be written with one commit.
    pub(super) fn is_one_write(&self, object: &mut InputObject) -> bool {
        let size = |size: WriteSize, field| size.with(&object.id, field);
        let size = object
            .parsed_fields()
            .map(|fields| fields.iter().fold(RESERVED, size));
        size.is_some_and(|size| !size.exceeds(self.size_max))
            && matches!(self.without_write(object), Ok(None))
    }

    /// Appends the document of an object that [is one write](Self::is_one_write).
    pub(super) fn write_document(&self, out: &mut Vec<u8>, object: &InputObject) {
        let version = self
            .stored_version(object)
            .map(|version| version.to_string());
        let version = version
            .iter()
            .map(|it| (STATE_VERSION_FIELD, Some(it.as_bytes()), None));
        let fields = object.parsed_fields().unwrap_or_default().iter();
        let fields =
            fields.map(|it| (it.key.as_str(), Some(it.value.as_slice()), it.expires_at_ms));
        write_document(
            out,
            version.chain(fields),
            object.expires_at_ms,
            !self.overwrite,
        );
    }

    /// Objects of a class with only one state version do not store it.
    fn stored_version(&self, object: &InputObject) -> Option<u32> {
        let has_several = self.deployed.state_version > Some(1);
        object
            .state_version
            .filter(|version| *version != 1 || has_several)
    }

    /// Says why the class cannot take the object. The server would notice some of this only after
    /// the first of several writes.
    fn misfit(&self, object: &mut InputObject) -> Result<Option<String>> {
        if object.state_version.is_none() && self.deployed.state_version > Some(1) {
            return Ok(Some(
                "the class has several state versions; say in state_version which one this is"
                    .into(),
            ));
        }
        if object.expires_at_ms.is_some() && self.deployed.expire_after_hours.is_none() {
            return Ok(Some(
                "it has object_expires_at_ms; set expire_after_hours for the class".into(),
            ));
        }
        let id = object.id.clone();
        let is_too_large = |field: &StoredField| RESERVED.with(&id, field).exceeds(self.size_max);
        for fields in object.fields()? {
            if let Some(StoredField { key, .. }) = fields?.iter().find(|field| is_too_large(field))
            {
                return Ok(Some(format!(
                    "no write has room for the field {key}; raise write_kib or write_keys"
                )));
            }
        }
        Ok(None)
    }

    /// Imports an object whose creation has failed, because the object exists.
    pub(super) async fn import_existing(&self, object: &mut InputObject) -> Result<Outcome> {
        if self.overwrite {
            return self.write(object, PartEffect::Replace(None)).await;
        }
        let Some(existing) = read_object(self.client, self.class, &object.id).await? else {
            return self.write(object, PartEffect::Create).await;
        };
        if existing.lines.is_unfinished {
            return self
                .write(object, PartEffect::Replace(Some(existing.etag)))
                .await;
        }
        if are_equal(object, &mut InputObject::of_lines(existing.lines)?)? {
            return Ok(Outcome::Unchanged);
        }
        Ok(Outcome::Refused(
            "it exists with other values; --overwrite replaces it".into(),
        ))
    }

    /// Writes the object. If a later write of a new object is refused, deletes it again.
    ///
    /// # Errors
    /// Those of the first write, and those that concern all objects.
    async fn write(&self, object: &mut InputObject, mut effect: PartEffect) -> Result<Outcome> {
        let is_new = matches!(effect, PartEffect::Create);
        let Err(failure) = self.write_parts(object, &mut effect).await else {
            return Ok(Outcome::Imported);
        };
        let PartEffect::Extend(etag) = effect else {
            return Err(failure);
        };

        let reason = reason_of(failure)?;
        let path = class_path(self.class, &["objects", object.id.as_str()]);
        let undo = self.client.delete(&path).header("if-match", Some(etag));
        if is_new && send_retried(&undo).await.is_ok() {
            return Ok(Outcome::Refused(reason));
        }
        Ok(Outcome::Refused(format!(
            "it is written only in part, until an import of it succeeds: {reason}"
        )))
    }

    /// Sends the fields in as few writes as possible. `effect` is always that of the next write.
    async fn write_parts(&self, object: &mut InputObject, effect: &mut PartEffect) -> Result<()> {
        let id = object.id.clone();
        let version = self.stored_version(object);

        let was_stored = object.was_stored;
        let new_part = || {
            let mut part = Part::default();
            part.was_stored = was_stored;
            part
        };

        let mut part = new_part();
        let mut size = RESERVED;
        for fields in object.fields()? {
            for field in fields?.iter() {
                if size.with(&id, field).exceeds(self.size_max) {
                    part.set(IMPORT_FIELD, b"true", None);
                    let etag = self
                        .send(&id, mem::replace(&mut part, new_part()), version, effect)
                        .await?;
                    *effect = PartEffect::Extend(etag);
                    size = RESERVED;
                }
                part.set(&field.key, &field.value, field.expires_at_ms);
                size = size.with(&id, field);
            }
        }

        if matches!(effect, PartEffect::Extend(_)) {
            part.delete(IMPORT_FIELD);
        }
        // Only now, because each write would renew the time.
        part.object_expires_at_ms = object.expires_at_ms;
        self.send(&id, part, version, effect).await.map(drop)
    }

    /// Sends one write, and returns the new `ETag`.
    async fn send(
        &self,
        id: &ObjectId,
        mut part: Part,
        state_version: Option<u32>,
        effect: &PartEffect,
    ) -> Result<String> {
        if let Some(version) = state_version {
            part.set(STATE_VERSION_FIELD, version.to_string().as_bytes(), None);
        }
        // A repeated creation finds an equal or an unfinished object, so the usual write needs no
        // stored outcome.
        let needs_key = !matches!(effect, PartEffect::Create);
        let key = needs_key.then(own_key);
        let request = part
            .into_request(self.client, self.class, id, effect, &self.batch)
            .header("idempotency-key", key);
        send_retried(&request).await?.etag()
    }
}

/// Why the server has refused one object. Passes on any other failure.
pub(super) fn reason_of(failure: Failure) -> Result<String> {
    match &failure {
        Failure::Problem(problem) if !problem.is_transient() && !concerns_all_objects(&failure) => {
            let texts = ["detail", "hint"].map(|name| problem.member(name));
            Ok(texts.join("; ").trim_end_matches("; ").to_owned())
        }
        _ => Err(failure),
    }
}

/// Whether two objects have the same state version and the same fields, apart from expired ones.
/// It compares sums of hashes, which depend neither on the order nor on the division into lines.
fn are_equal(one: &mut InputObject, other: &mut InputObject) -> Result<bool> {
    let hasher = RandomState::new();
    let now_ms = now_ms();
    let digest = |object: &mut InputObject| -> Result<u64> {
        let mut sum = hasher.hash_one(object.state_version.unwrap_or(1));
        for fields in object.fields()? {
            for field in fields?.iter() {
                if field.expires_at_ms.is_none_or(|at_ms| at_ms > now_ms) {
                    sum = sum.wrapping_add(hasher.hash_one(field));
                }
            }
        }
        Ok(sum)
    };
    Ok(digest(one)? == digest(other)?)
}
