//! Implements the imports of the package `oprc:odgm`, except for messages and nested calls. They parse the guest's strings into
//! checked types. An invalid one ends the turn with a problem for the caller.

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::indexes::ObjectQuery;
use oprc_types::limits::{OBJECT_ID_BYTES_MAX, PAGE_ITEMS_MAX};
use oprc_types::wire::{Emitted, QueryMatch};
use tokio::time::Instant;

use crate::imports::bindings::oprc::odgm::types::ObjectRef;
use crate::imports::bindings::oprc::odgm::{context, events, fields, objects, triggers, types};
use crate::imports::calls::NestedCallResult;
use crate::instance::object_fields::{check_range, field_key, misuse};
use crate::instance::store_data::StoreData;
use crate::journal::Clock;

/// The length of the message of `context.abort`. The rest is dropped.
const ABORT_CHARS_MAX: usize = 1_000;

fn page_limit(limit: u32, operation: &str) -> Result<usize, Problem> {
    let items = usize::try_from(limit).unwrap_or(usize::MAX);
    if (1..=PAGE_ITEMS_MAX).contains(&items) {
        return Ok(items);
    }
    Err(misuse(
        operation,
        &format!("a limit of {limit}; allowed is 1 to {PAGE_ITEMS_MAX}"),
    ))
}

impl fields::Host for StoreData {
    fn get(&mut self, key: String) -> wasmtime::Result<Option<Vec<u8>>> {
        Ok(self.object_fields("fields.get")?.get(&key)?.map(Vec::from))
    }

    fn get_many(&mut self, keys: Vec<String>) -> wasmtime::Result<Vec<Option<Vec<u8>>>> {
        Ok(self.object_fields("fields.get-many")?.get_many(&keys)?)
    }

    fn set(&mut self, key: String, value: Vec<u8>) -> wasmtime::Result<()> {
        Ok(self.object_fields("fields.set")?.set(&key, value)?)
    }

    fn set_many(&mut self, items: Vec<fields::Field>) -> wasmtime::Result<()> {
        let items = items.into_iter().map(|field| (field.key, field.value));
        Ok(self.object_fields("fields.set-many")?.set_many(items)?)
    }

    fn delete(&mut self, key: String) -> wasmtime::Result<bool> {
        Ok(self.object_fields("fields.delete")?.delete(&key)?)
    }

    async fn list(
        &mut self,
        prefix: String,
        after: String,
        limit: u32,
    ) -> wasmtime::Result<fields::Page> {
        let operation = "fields.list";
        let mut fields = self.object_fields(operation)?;
        let limit = page_limit(limit, operation)?;
        let (items, more) = fields.list(&prefix, &after, limit).await?;
        let items = items.into_iter().map(|field| fields::Field {
            key: field.key,
            value: field.value.into(),
        });
        Ok(fields::Page {
            items: items.collect(),
            more,
        })
    }

    fn increment(&mut self, key: String, delta: i64) -> wasmtime::Result<i64> {
        Ok(self
            .object_fields("fields.increment")?
            .increment(&key, delta)?)
    }

    fn expire(&mut self, key: String, after: Option<u64>) -> wasmtime::Result<()> {
        Ok(self.object_fields("fields.expire")?.expire(&key, after)?)
    }

    fn clear(&mut self) -> wasmtime::Result<()> {
        Ok(self.bound_object("fields.clear")?.clear()?)
    }
}

impl context::Host for StoreData {
    fn self_(&mut self) -> wasmtime::Result<Option<ObjectRef>> {
        let object = self.access.object();
        Ok(object.map(|(class, id)| ObjectRef {
            class: class.to_string(),
            id: id.to_string(),
        }))
    }

    fn invocation_id(&mut self) -> wasmtime::Result<String> {
        Ok(self.call.invocation.clone())
    }

    fn method(&mut self) -> wasmtime::Result<String> {
        Ok(self.call.method.to_string())
    }

    fn signature(&mut self) -> wasmtime::Result<String> {
        Ok(self.signature.as_deref().unwrap_or_default().to_owned())
    }

    fn abort(&mut self, message: String) -> wasmtime::Result<()> {
        let message: String = message.chars().take(ABORT_CHARS_MAX).collect();
        Err(Problem::new(Code::Trap, format!("the function failed: {message}")).into())
    }

    fn caller(&mut self) -> wasmtime::Result<Option<String>> {
        Ok(Some(self.call.caller.clone()).filter(|caller| !caller.is_empty()))
    }

    fn calling_class(&mut self) -> wasmtime::Result<Option<String>> {
        Ok(self.call.calling_class.clone())
    }

    fn deadline(&mut self) -> wasmtime::Result<u64> {
        let deadline = self.deadline;
        let time_left = || {
            let time_left = deadline.saturating_duration_since(Instant::now());
            u64::try_from(time_left.as_millis()).unwrap_or(u64::MAX)
        };
        Ok(match self.access.journal() {
            Some(journal) => journal.read_clock(Clock::Deadline, time_left),
            None => time_left(),
        })
    }

    fn headers(&mut self) -> wasmtime::Result<Vec<(String, String)>> {
        Ok(self
            .call
            .headers
            .iter()
            .map(|header| (header.name.clone(), header.value.clone()))
            .collect())
    }

    fn version(&mut self) -> wasmtime::Result<u64> {
        Ok(if self.access.object().is_some() {
            self.access.version()
        } else {
            0
        })
    }
}

fn found_object(found: QueryMatch) -> objects::FoundObject {
    let fields = found
        .fields
        .into_iter()
        .map(|field| (field.key, Vec::from(field.value)));
    objects::FoundObject {
        id: found.object.id,
        version: found.object.tag.version,
        fields: fields.collect(),
        omitted: found.omitted,
    }
}

impl objects::Host for StoreData {
    fn signature(
        &mut self,
        class_name: String,
        method: String,
    ) -> wasmtime::Result<Option<String>> {
        let class = class(&class_name, "objects.signature")?;
        Ok(self
            .access
            .remote_objects(&self.call)
            .signature(&class, &method))
    }

    async fn get(&mut self, object: ObjectRef, name: String) -> wasmtime::Result<Option<Vec<u8>>> {
        let operation = "objects.get";
        let class = class(&object.class, operation)?;
        let id =
            ObjectId::parse(&object.id).map_err(|error| misuse(operation, &error.to_string()))?;
        let key = field_key(&name, operation)?;
        let objects = self.access.remote_objects(&self.call);
        if self.access.object() == Some((&class, &id)) {
            self.access.wait_committed(self.deadline).await?;
        }
        let value = objects.read(&class, &id, &key, self.deadline).await?;
        Ok(value.map(Vec::from))
    }

    async fn list(
        &mut self,
        class_name: String,
        prefix: String,
        after: String,
        limit: u32,
    ) -> wasmtime::Result<objects::Page> {
        let operation = "objects.list";
        let class = class(&class_name, operation)?;
        let limit = page_limit(limit, operation)?;
        check_range(&prefix, &after, OBJECT_ID_BYTES_MAX, operation)?;
        let objects = self.access.remote_objects(&self.call);
        if self.access.object().is_some_and(|(own, _)| *own == class) {
            self.access.wait_committed(self.deadline).await?;
        }
        let (items, more) = objects
            .list(&class, &prefix, &after, limit, self.deadline)
            .await?;
        let items = items.into_iter().map(|entry| objects::Entry {
            id: entry.id,
            version: entry.tag.version,
        });
        Ok(objects::Page {
            items: items.collect(),
            more,
        })
    }

    async fn find(
        &mut self,
        class_name: String,
        query: objects::Query,
        limit: u32,
    ) -> wasmtime::Result<objects::FoundPage> {
        let operation = "objects.find";
        let class = class(&class_name, operation)?;
        let limit = page_limit(limit, operation)?;
        let objects::Query {
            conditions,
            order,
            fields,
            after,
        } = query;
        let query = ObjectQuery {
            conditions,
            order,
            fields,
            after: after.unwrap_or_default().into(),
        };
        let objects = self.access.remote_objects(&self.call);
        if self.access.object().is_some_and(|(own, _)| *own == class) {
            self.access.wait_committed(self.deadline).await?;
        }
        let page = objects.find(&class, query, limit, self.deadline).await?;
        let last = page.items.last().filter(|_| page.more);
        let next = last.map(|last| last.position.to_vec());
        Ok(objects::FoundPage {
            items: page.items.into_iter().map(found_object).collect(),
            next,
        })
    }

    async fn invoke(
        &mut self,
        object: ObjectRef,
        method: String,
        payload: Vec<u8>,
    ) -> wasmtime::Result<NestedCallResult> {
        self.nested_call(
            "objects.invoke",
            &object.class,
            Some(&object.id),
            &method,
            payload,
        )
        .await
    }

    async fn call(
        &mut self,
        class: String,
        function: String,
        payload: Vec<u8>,
    ) -> wasmtime::Result<NestedCallResult> {
        self.nested_call("objects.call", &class, None, &function, payload)
            .await
    }
}

impl events::Host for StoreData {
    fn emit(&mut self, topic: String, payload: Vec<u8>) -> wasmtime::Result<()> {
        let operation = "events.emit";
        let object = self.bound_object(operation)?;
        // topics have the syntax of field keys
        FieldKey::parse(&topic).map_err(|error| {
            misuse(
                operation,
                &format!(
                    "a topic may be {}, and {:?} is not",
                    error.allowed, error.given
                ),
            )
        })?;
        Ok(object.emit(Emitted {
            topic,
            payload: payload.into(),
        })?)
    }
}

fn class(name: &str, operation: &str) -> Result<ClassName, Problem> {
    ClassName::parse(name).map_err(|error| misuse(operation, &error.to_string()))
}

impl types::Host for StoreData {}

impl triggers::Host for StoreData {}
