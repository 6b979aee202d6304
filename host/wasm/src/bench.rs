//! Runs components without a grid, for benchmarks and tests. Hidden from the crate's public documentation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest, FieldKey, MethodName, ObjectId};
use oprc_types::indexes::ObjectQuery;
use oprc_types::limits::COMPONENT_CHUNK_BYTES;
use oprc_types::wire::{Emitted, Field, ObjectEntry, PayloadForm, PutChunk, QueryPage};
use tokio::time::Instant;

use crate::call::context::CallContext;
use crate::call::object_access::{
    CallOutcome, Callee, EffectPermission, GuestMessage, InstanceLease, InstanceReuse,
    ObjectAccess, OutgoingContext, OutputGateCheck, RemoteObjects, TurnError,
};
use crate::compiler::{CompilerConfig, CompilerProgram, LoadPurpose};
use crate::runtime::component::LoadedComponent;
use crate::runtime::config::RuntimeConfig;
use crate::runtime::loader::Runtime;

/// A loaded component for repeated calls.
pub struct Bench {
    component: Arc<LoadedComponent>,
    call: CallContext,
}

impl Bench {
    /// Loads `component` into a runtime with files in `data_dir`.
    ///
    /// # Errors
    /// A description of any failure.
    pub async fn load(data_dir: &std::path::Path, component: &[u8]) -> Result<Self, String> {
        let config = RuntimeConfig::new(data_dir, compiler_in_this_process());
        let runtime = Runtime::new(&config).map_err(|error| error.to_string())?;
        let digest = upload(&runtime, component)
            .await
            .map_err(|problem| problem.to_string())?;
        let call = call("Bench", "noop").map_err(|problem| problem.to_string())?;
        let component = runtime
            .load(&digest, &call.class, None, LoadPurpose::Calls)
            .await;
        let component = component.map_err(|problem| problem.to_string())?;
        Ok(Self { component, call })
    }

    /// Runs one call. `raw` sends and accepts bytes instead of JSON.
    ///
    /// # Errors
    /// A description of any failure.
    pub async fn call(
        &self,
        method: &str,
        payload: &Bytes,
        raw: bool,
    ) -> Result<Option<Bytes>, String> {
        let form = if raw {
            PayloadForm::Raw
        } else {
            PayloadForm::Json
        };
        let method = MethodName::parse(method).map_err(|error| error.to_string())?;
        let deadline = Instant::now() + Duration::from_secs(10);
        let call = CallContext {
            method,
            payload: payload.clone(),
            form,
            accept: form,
            deadline,
            ..self.call.clone()
        };
        let (result, _) = self.component.call(call, MapObject::default()).await;
        result
            .map(|output| output.payload)
            .map_err(|problem| problem.to_string())
    }
}

/// Returns a compiler for trusted components, which needs no other program.
pub fn compiler_in_this_process() -> CompilerConfig {
    CompilerConfig::new(CompilerProgram::ThisProcess)
}

/// Uploads a component to the runtime's store in chunks.
pub async fn upload(runtime: &Runtime, component: &[u8]) -> Result<Digest, Problem> {
    let digest = Digest::of(component);
    for (number, data) in component.chunks(COMPONENT_CHUNK_BYTES).enumerate() {
        let chunk = PutChunk {
            digest: Bytes::copy_from_slice(digest.as_bytes()),
            size: component.len() as u64,
            offset: (number * COMPONENT_CHUNK_BYTES) as u64,
            data: Bytes::copy_from_slice(data),
            upload: "bench".into(),
        };
        runtime.components().put(chunk).await?;
    }
    Ok(digest)
}

/// Returns a call without arguments and with the default limits.
pub fn call(class: &str, method: &str) -> Result<CallContext, Problem> {
    Ok(CallContext {
        invocation: "invocation-1".into(),
        deadline: Instant::now() + Duration::from_secs(10),
        ..CallContext::blank(class, method)?
    })
}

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
    fn check_writable(&self) -> Result<(), TurnError> {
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

    fn get(&mut self, key: &FieldKey) -> Result<Option<Bytes>, TurnError> {
        Ok(self.map.get(key.as_str()).cloned())
    }

    fn set(&mut self, key: FieldKey, value: Bytes) -> Result<(), TurnError> {
        self.check_writable()?;
        self.map.insert(key.as_str().to_owned(), value);
        Ok(())
    }

    fn delete(&mut self, key: &FieldKey) -> Result<bool, TurnError> {
        self.check_writable()?;
        Ok(self.map.remove(key.as_str()).is_some())
    }

    fn list<'a>(
        &'a mut self,
        prefix: &'a str,
        after: &'a str,
        limit: usize,
    ) -> BoxFuture<'a, Result<(Vec<Field>, bool), TurnError>> {
        let mut matching = self
            .map
            .iter()
            .filter(|(key, _)| key.starts_with(prefix) && key.as_str() > after);
        let page = matching.by_ref().take(limit);
        let items = page
            .map(|(key, value)| Field {
                key: key.clone(),
                value: value.clone(),
            })
            .collect();
        Box::pin(std::future::ready(Ok((items, matching.next().is_some()))))
    }

    fn clear(&mut self) -> Result<(), TurnError> {
        self.check_writable()?;
        self.map.clear();
        Ok(())
    }

    fn emit(&mut self, emitted: Emitted) -> Result<(), TurnError> {
        self.check_writable()?;
        self.emitted.push(emitted);
        Ok(())
    }

    fn send(&mut self, _: GuestMessage) -> Result<(), TurnError> {
        self.check_writable()
    }

    fn cancel(&mut self, _: &FieldKey) -> Result<bool, TurnError> {
        self.check_writable().map(|()| false)
    }

    /// Every callee returns its payload.
    fn call(
        &mut self,
        _: &CallContext,
        callee: Callee,
        _: Instant,
    ) -> BoxFuture<'static, Result<CallOutcome, TurnError>> {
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

    fn remote_objects(&self, _: &CallContext) -> Arc<dyn RemoteObjects> {
        Arc::new(EchoObjects)
    }
}

/// Every object has every field with the value `ID/KEY`, and every class is empty.
struct EchoObjects;

impl RemoteObjects for EchoObjects {
    fn read<'a>(
        &'a self,
        _: &'a ClassName,
        id: &'a ObjectId,
        key: &'a FieldKey,
        _: Instant,
    ) -> BoxFuture<'a, Result<Option<Bytes>, TurnError>> {
        std::future::ready(Ok(Some(Bytes::from(format!("{id}/{key}"))))).boxed()
    }

    fn list<'a>(
        &'a self,
        _: &'a ClassName,
        _: &'a str,
        _: &'a str,
        _: usize,
        _: Instant,
    ) -> BoxFuture<'a, Result<(Vec<ObjectEntry>, bool), TurnError>> {
        std::future::ready(Ok((Vec::new(), false))).boxed()
    }

    fn find<'a>(
        &'a self,
        _: &'a ClassName,
        _: ObjectQuery,
        _: usize,
        _: Instant,
    ) -> BoxFuture<'a, Result<QueryPage, TurnError>> {
        std::future::ready(Ok(QueryPage::default())).boxed()
    }
}
