//! An object without a grid.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::indexes::QueryOutput;
use oprc_types::wire::{Emitted, Field, ObjectPage, QueryPage};
use tokio::time::Instant;

use crate::call::{
    CallContext, CallOutcome, Callee, EffectPermission, GuestMessage, InstanceLease, InstanceReuse,
    KeyBasis, ObjectAccess, ObjectRead, OutgoingContext, OutputGateCheck,
};
use crate::journal::{Answer, OptionalBytes};

/// An object whose fields are in a map.
#[derive(Debug, Clone)]
pub(crate) struct MapObject {
    pub(crate) object: Option<(ClassName, ObjectId)>,
    pub(crate) map: BTreeMap<String, Bytes>,
    pub(crate) readonly: bool,
    pub(crate) version: u64,
    pub(crate) emitted: Vec<Emitted>,
    pub(crate) reuse: InstanceReuse,
    pub(crate) lease: Option<InstanceLease>,
}

impl Default for MapObject {
    fn default() -> Self {
        let object = ClassName::parse("Bench")
            .ok()
            .zip(ObjectId::parse("object").ok());
        let map = BTreeMap::from([("count".to_owned(), Bytes::from_static(b"41"))]);
        Self {
            object,
            map,
            readonly: false,
            version: 7,
            emitted: Vec::new(),
            reuse: InstanceReuse::Always,
            lease: None,
        }
    }
}

impl MapObject {
    fn check_writable(&self) -> Result<(), Problem> {
        if self.readonly {
            Err(Problem::new(Code::Invalid, "a write in a read-only method"))
        } else {
            Ok(())
        }
    }
}

impl ObjectAccess for MapObject {
    fn object(&self) -> Option<(&ClassName, &ObjectId)> {
        self.object.as_ref().map(|(class, id)| (class, id))
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn get(&mut self, key: &FieldKey) -> Result<Option<Bytes>, Problem> {
        Ok(self.map.get(key.as_str()).cloned())
    }

    fn set(&mut self, key: FieldKey, value: Bytes) -> Result<(), Problem> {
        self.check_writable()?;
        self.map.insert(key.as_str().to_owned(), value);
        Ok(())
    }

    fn delete(&mut self, key: &FieldKey) -> Result<bool, Problem> {
        self.check_writable()?;
        Ok(self.map.remove(key.as_str()).is_some())
    }

    fn scan(
        &mut self,
        keys: oprc_types::key_range::KeyRange,
        limit: usize,
    ) -> BoxFuture<'_, Result<(Vec<Field>, bool), Problem>> {
        let mut matching = keys.in_order(self.map.range::<str, _>(keys.bounds()));
        let page = matching.by_ref().take(limit);
        let items = page
            .map(|(key, value)| Field {
                key: key.clone(),
                value: value.clone(),
            })
            .collect();
        Box::pin(std::future::ready(Ok((items, matching.next().is_some()))))
    }

    fn clear(&mut self) -> Result<(), Problem> {
        self.check_writable()?;
        self.map.clear();
        Ok(())
    }

    fn emit(&mut self, emitted: Emitted) -> Result<(), Problem> {
        self.check_writable()?;
        self.emitted.push(emitted);
        Ok(())
    }

    fn send(&mut self, _: GuestMessage) -> Result<(), Problem> {
        self.check_writable()
    }

    fn cancel(&mut self, _: &FieldKey) -> Result<bool, Problem> {
        self.check_writable().map(|()| false)
    }

    /// Every callee returns its payload.
    fn call(
        &mut self,
        _: &CallContext,
        callee: Callee,
        _: Instant,
    ) -> BoxFuture<'static, Result<CallOutcome, Problem>> {
        std::future::ready(Ok(CallOutcome::Returned(callee.payload))).boxed()
    }

    fn outgoing_http(&self, _: &CallContext) -> OutgoingContext {
        let gate: OutputGateCheck = Box::new(|_, _| std::future::ready(Ok(())).boxed());
        let permission = if self.readonly {
            EffectPermission::ReadOnlyMethod
        } else {
            EffectPermission::All
        };
        OutgoingContext {
            permission,
            requests_sent: Arc::default(),
            effects: Arc::default(),
            key_basis: KeyBasis::Position,
            key_salt: Bytes::new(),
            may_be_replayed: false,
            gate,
        }
    }

    fn buffered_bytes(&self) -> usize {
        self.map.values().map(Bytes::len).sum()
    }

    fn instance_reuse(&self) -> InstanceReuse {
        self.reuse
    }

    fn keep_instance(&mut self, lease: InstanceLease) {
        self.lease = Some(lease);
    }

    /// Every object has every field with the value `ID/KEY`, and every class is empty.
    fn read<'a>(
        &self,
        _: &'a CallContext,
        _: &'a ClassName,
        read: ObjectRead,
        _: Instant,
    ) -> BoxFuture<'a, Result<Answer, Problem>> {
        let answer = match read {
            ObjectRead::Field(id, key) => Answer::Field(OptionalBytes {
                value: Some(format!("{id}/{key}").into()),
            }),
            ObjectRead::List(_) => Answer::Objects(ObjectPage::default()),
            ObjectRead::Query(request) => match request.output {
                QueryOutput::Count(_) => Answer::Count(0),
                _ => Answer::Matches(QueryPage::default()),
            },
        };
        std::future::ready(Ok(answer)).boxed()
    }
}
