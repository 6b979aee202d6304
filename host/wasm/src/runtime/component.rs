//! A loaded component, and the run of one call in an instance of it.

use std::any::Any;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use oprc_types::access::{Team, admits_no_users};
use oprc_types::catalog::{
    ClassSettings, ExportChoice, Method, MethodKind, StateShape, UPGRADE_METHOD,
};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassId, ClassName, Digest, MethodName};
use oprc_types::version::ClusterVersion;
use oprc_types::wire::PayloadForm;
use prost::Message as _;
use tokio::time::Instant;
use wasmtime::component::{Component, ComponentExportIndex, Instance, InstancePre, Linker, Val};
use wasmtime::{Engine, Store};

use super::call_start::{Computing, admit, compute};
use crate::admission::{Arrivals, ClientGuard};
use crate::call::{CallContext, NoAccess, ObjectAccess, TurnOver};
use crate::compiler::LoadPurpose;
use crate::engine_config::{initial_bytes_of, slots_of};
use crate::error::{busy, error_chain, invalid};
use crate::exports::{
    ClassesExport, ComponentExports, ComponentInterface, ExportedFunction, Guest, OTHER_WIT_HINT,
    StateExport, check_import_versions, check_imports, unknown_method,
};
use crate::imports::{TypedImport, link_typed_imports, missing_spin_imports, with_spin_imports};
use crate::instance::{
    InstanceRun, RunResources, RunResult, StoreData, check_request, check_result_size,
    record_version,
};
use crate::limits::run_metered;
use crate::value::{CallOutput, TypeNames, bytes_output, list_bytes};

/// The name of the call that asks for the shape of the state. Only a deployment makes it: its
/// context has no state version yet.
const DESCRIBE_METHOD: &str = "oprc.describe";
/// The same for the call that asks for the classes, which only a load makes.
const DESCRIBE_CLASSES_METHOD: &str = "oprc.describe-classes";

/// A component that is ready to run: compiled, linked, and with the indexes of its exports.
pub struct LoadedComponent {
    pub(crate) engine: Engine,
    pub(crate) pre: InstancePre<StoreData>,
    /// The slots that each turn takes.
    pub(crate) slots: u32,
    pub(crate) exports: ComponentExports,
    pub(crate) limits: RunResources,
    /// The names of its types, which the engine does not keep.
    pub(super) type_names: TypeNames,
    pub(super) typed_imports: Vec<Arc<TypedImport>>,
    arrivals: Arrivals,
}

/// What a call runs.
#[derive(Clone, Copy)]
enum CallPlan<'a> {
    /// `oprc:odgm/stored-state.describe`, for a deployment.
    Describe(&'a StateExport),
    /// `oprc:odgm/declared-classes.describe`, for a load.
    DescribeClasses(ClassesExport),
    /// No method: the turn only upgrades the state of its object.
    Upgrade,
    /// No method: the run only asks `authorize`.
    Authorize,
    /// `oprc:odgm/handler.invoke`, which gets the payload unchanged.
    Handler(&'a ComponentExportIndex),
    /// A function from bytes to bytes, which gets the payload unchanged.
    Bytes(&'a ExportedFunction),
    /// A function whose arguments are decoded.
    Values(&'a ExportedFunction),
}

impl LoadedComponent {
    /// Checks and links a compiled component.
    ///
    /// # Errors
    /// `invalid-component` if the host does not support its imports or exports.
    pub(crate) fn new(
        component: &Component,
        declarations: &[u8],
        linker: &Linker<StoreData>,
        limits: RunResources,
        purpose: LoadPurpose,
    ) -> Result<Self, Problem> {
        let engine = linker.engine().clone();
        if purpose == LoadPurpose::Deployment {
            check_imports(component, &engine)?;
        }
        let unlinked = |error| does_not_link(&error_chain(&error));
        let mut linker = with_spin_imports(linker, component).map_err(unlinked)?;
        let typed_imports = link_typed_imports(&mut linker, component)?;
        let pre = linker.instantiate_pre(component).map_err(unlinked)?;
        let exports = ComponentExports::find(component, &engine, declarations, purpose)?;
        Ok(Self {
            engine,
            pre,
            slots: slots_of(component),
            exports,
            type_names: TypeNames::default(),
            typed_imports,
            arrivals: Arrivals::new(limits.scheduler.computing_max, initial_bytes_of(component)),
            limits,
        })
    }

    /// Asks the component for its classes, as the last step of its load.
    ///
    /// # Errors
    /// `invalid-component` for a failure of the guest or an invalid answer; `overloaded`.
    pub(crate) async fn describe_classes(
        &mut self,
        export: ClassesExport,
        digest: &Digest,
        team: Option<Team>,
        purpose: LoadPurpose,
    ) -> Result<(), Problem> {
        // Not the name of a class, whose earlier version may be using all its permits.
        let name = format!("Component-{:.16}", digest.to_string());
        let mut call = CallContext::blank(&name, DESCRIBE_CLASSES_METHOD)?;
        call.team = team;
        // No manifest is known yet, which may allow for a large static data segment.
        call.limits.memory_mib += (initial_bytes_of(self.pre.component()) >> 20) as u64;
        call.deadline += call.wall_time();

        let (output, _) = self.run(&Arc::new(call), Box::new(NoAccess)).await;
        let output = output.map_err(|problem| match problem.kind() {
            Code::Overloaded | Code::Deadline | Code::WallLimit => {
                busy("the host is too busy to load the component")
            }
            _ => invalid(format!(
                "the component cannot describe its classes: {}",
                problem.detail
            )),
        })?;
        self.exports
            .add_described(export, &output.payload.unwrap_or_default(), purpose)
    }

    /// Checks that all hosts of a cluster with the `active` version can link the component.
    ///
    /// # Errors
    /// `conflict` if it imports a function of a later version.
    pub fn check_version(&self, active: ClusterVersion) -> Result<(), Problem> {
        check_import_versions(self.pre.component(), &self.engine, active)
    }

    /// Adds what the component declares about `class` to its `settings`. Returns its methods in
    /// name order, and its documentation.
    ///
    /// # Errors
    /// `invalid-component` if the component has no such class, or contradicts the settings.
    pub fn declare(
        &self,
        class: &ClassName,
        settings: &mut ClassSettings,
    ) -> Result<(Vec<Method>, String), Problem> {
        let declared = self.exports.declarations.class(class)?;
        self.exports.check_choice(settings)?;
        let choice = settings.exports.as_ref();
        let interface = self.exports.interface(class, choice)?;
        let mut methods = interface.describe(&self.type_names);
        settings.has_authorize = self.exports.authorize(class, choice).is_some();
        let interfaces = self.exports.several_interfaces();
        let has_private = !settings.private_methods.is_empty();
        settings.component_interfaces = interfaces.filter(|_| has_private).unwrap_or_default();
        declared.apply(class, settings, &mut methods)?;
        let of_manifest = Some(&settings.doc).filter(|doc| !doc.is_empty());
        let doc = of_manifest.or(declared.doc.as_ref());
        Ok((methods, doc.cloned().unwrap_or_default()))
    }

    /// Returns whether the component exports `oprc:odgm/handler`, which gets the calls of all
    /// methods.
    pub fn is_generic(&self) -> bool {
        self.exports.is_generic
    }

    /// Returns what will not work as the component's author may expect, as texts for people.
    pub fn warnings(&self) -> Vec<String> {
        let missing = missing_spin_imports(self.pre.component()).into_iter();
        let missing = missing.map(|name| {
            format!("only Spin provides the import {name}, so a call of its functions traps")
        });
        missing.chain(self.exports.warnings.clone()).collect()
    }

    /// Returns a warning if no class with these `choices` uses the component's HTTP handler.
    pub fn handler_warning(&self, choices: &[Option<&ExportChoice>]) -> Option<String> {
        self.exports.handler_warning(choices)
    }

    /// Lists the exported interfaces, if there are several and `settings` choose none of them.
    pub fn unchosen_interfaces(&self, settings: &ClassSettings) -> Option<String> {
        let interfaces = self.exports.several_interfaces()?;
        settings
            .interface()
            .is_none()
            .then(|| interfaces.join(", "))
    }

    /// Returns the names of its classes, if it has several.
    pub fn class_names(&self) -> impl Iterator<Item = &str> {
        self.exports.declarations.fixed_names()
    }

    /// The classes of other components that its code names.
    pub fn callees(&self) -> BTreeSet<&str> {
        let classes = self.exports.declarations.classes();
        let names = classes.flat_map(|class| &class.calls);
        names.map(String::as_str).collect()
    }

    /// Returns whether `class` has this method, or accepts any.
    pub fn has_method(&self, class: &ClassName, settings: &ClassSettings, name: &str) -> bool {
        let interface = self.exports.interface(class, settings.exports.as_ref());
        let Ok(ComponentInterface::Typed(methods)) = interface else {
            return self.is_generic();
        };
        methods.contains_key(name)
    }

    /// Returns whether the component exports a handler of `wasi:http` that serves `class`.
    pub fn serves_http(&self, class: &ClassName, settings: &ClassSettings) -> bool {
        let choice = settings.exports.as_ref();
        self.exports.http_handler(class, choice).is_some()
    }

    /// Asks the component what the objects of `class` store. `None` if it does not export
    /// `oprc:odgm/stored-state`.
    ///
    /// # Errors
    /// `invalid-component` for an invalid answer, and the problems of [`Self::call`].
    pub async fn describe_state(
        &self,
        class: &ClassName,
        settings: &ClassSettings,
    ) -> Result<Option<StateShape>, Problem> {
        if self.exports.state.is_none() {
            return Ok(None);
        }
        let mut call = CallContext::blank(class.as_str(), DESCRIBE_METHOD)?;
        call.team = settings.team();
        call.limits.memory_mib = call.limits.memory_mib.max(settings.limits.memory_mib);
        call.deadline += call.wall_time();
        let (output, _) = self.run(&Arc::new(call), Box::new(NoAccess)).await;
        let shape = StateShape::decode(output?.payload.unwrap_or_default());
        shape
            .map(Some)
            .map_err(|error| Problem::new(Code::Internal, error.to_string()))
    }

    /// Registers the call of a client, before it waits for anything. See [`CallContext::client`].
    pub fn register_client(
        &self,
        class: &ClassName,
        method: &MethodName,
        deadline: Instant,
    ) -> ClientGuard {
        self.limits.scheduler.queue.note_client();
        self.arrivals.add(class, method, deadline)
    }

    /// Runs a call. Also returns `access` with the writes of the call; after an error the caller
    /// discards them.
    ///
    /// # Errors
    /// Before the run: `not-found` for an unknown method, `invalid` for wrong arguments. From the
    /// run: `function-error`, `trap`, the code of a limit, or the problem of a misused import.
    pub async fn call<A: ObjectAccess>(
        &self,
        call: Arc<CallContext>,
        access: Box<A>,
    ) -> (Result<CallOutput, Problem>, Box<A>) {
        let access: Box<dyn ObjectAccess> = access;
        let ended = match check_request(&call, call.payload.len()) {
            Ok(()) => self.run(&call, access).await,
            Err(problem) => (Err(problem.with_execution(Execution::NotRun)), access),
        };
        finish_call("invoke", &call, ended)
    }

    fn plan(&self, call: &CallContext) -> Result<CallPlan<'_>, Problem> {
        if let Some(export) = self.exports.classes
            && call.class_id == ClassId::NONE
            && call.method.as_str() == DESCRIBE_CLASSES_METHOD
        {
            return Ok(CallPlan::DescribeClasses(export));
        }
        match (&self.exports.state, call.method.as_str()) {
            _ if call.only_authorizes() => return Ok(CallPlan::Authorize),
            (Some(state), DESCRIBE_METHOD) if call.state_version == 0 => {
                return Ok(CallPlan::Describe(state));
            }
            (Some(_), UPGRADE_METHOD) => return Ok(CallPlan::Upgrade),
            _ => {}
        }
        let choice = call.exports.as_deref();
        let methods = match self.exports.interface(&call.class, choice)? {
            ComponentInterface::Generic(index) => return Ok(CallPlan::Handler(index)),
            ComponentInterface::Typed(methods) => methods,
        };
        let export = methods
            .get(call.method.as_str())
            .ok_or_else(|| unknown_method(call))?;
        if export.bytes_to_bytes && call.form == PayloadForm::Raw {
            return Ok(CallPlan::Bytes(export));
        }
        Ok(CallPlan::Values(export))
    }

    async fn run(
        &self,
        call: &Arc<CallContext>,
        mut access: Box<dyn ObjectAccess>,
    ) -> RunResult<CallOutput> {
        if let Some(class) = &call.reuse {
            // boxed, so that the futures of other calls stay small
            match Box::pin(self.run_with_reuse(class, call, access)).await {
                ControlFlow::Break(result) => return result,
                ControlFlow::Continue(unused) => access = unused,
            }
        }
        let (permit, computing) = match admit(&self.limits, call, self.slots).await {
            Ok(admitted) => admitted,
            Err(problem) => return (Err(problem), access),
        };
        let mut run = InstanceRun::begin(&self.limits, permit, &self.engine, None, call, access);
        let output = self.run_guest(&mut run, computing, &mut None, call).await;
        run.end(output)
    }

    /// Runs a call in `instance`, and first creates one if that is `None`. Returns `None` at the
    /// deadline.
    pub(crate) async fn run_guest(
        &self,
        run: &mut InstanceRun<'_>,
        computing: Option<Computing<'_>>,
        instance: &mut Option<Instance>,
        call: &Arc<CallContext>,
    ) -> Option<wasmtime::Result<CallOutput>> {
        let work = pin!(self.execute(&mut run.store, instance, call));
        let work = pin!(compute(computing, &run.execution_time, work));
        run_metered(work, &run.execution_time, run.deadline).await
    }

    pub(super) async fn execute(
        &self,
        store: &mut Store<StoreData>,
        instance: &mut Option<Instance>,
        call: &CallContext,
    ) -> wasmtime::Result<CallOutput> {
        let plan = self
            .plan(call)
            .map_err(|problem| problem.with_execution(Execution::NotRun))?;
        store.data_mut().memory.count_input(call.payload.len())?;
        // Wrong arguments need no instance. But a caller that `authorize` refuses must neither
        // cause their validation, nor learn from it.
        let decoded = match plan {
            CallPlan::Values(export) if call.authorization.is_none() => {
                Some(export.decode_arguments(store.data_mut()).await?)
            }
            _ => None,
        };

        let instance = match *instance {
            Some(instance) => instance,
            None => *instance.insert(self.pre.instantiate_async(&mut *store).await?),
        };
        if let Some(state) = &self.exports.state {
            state
                .upgrade(store, instance, matches!(plan, CallPlan::Upgrade))
                .await?;
        }
        if let Some(asked) = call.authorization {
            let export = self.exports.authorize(&call.class, call.exports.as_deref());
            let export = export.ok_or_else(|| admits_no_users(call.class.as_str()))?;
            // boxed, so that the futures of other calls stay small
            Box::pin(export.ask(store, instance, call, asked)).await?;
        }
        let arguments = match (plan, decoded) {
            (CallPlan::Values(export), None) => export.decode_arguments(store.data_mut()).await?,
            (_, decoded) => decoded.unwrap_or_default(),
        };

        if let Some(steps) = store.data_mut().access.workflow() {
            steps.enter();
            if steps.replay_progress().is_some() {
                store.data_mut().begin_section(true);
            }
        }
        let guest = Guest {
            store,
            instance,
            call,
        };
        let mut output = match plan {
            CallPlan::Describe(state) => {
                let shape = Box::pin(state.describe(store, instance, call)).await?;
                return Ok(bytes_output(shape.encode_to_vec(), PayloadForm::Raw));
            }
            CallPlan::DescribeClasses(export) => {
                return Box::pin(export.describe(store, instance)).await;
            }
            CallPlan::Authorize => return Ok(CallOutput::NONE),
            CallPlan::Upgrade => Ok(CallOutput::NONE),
            CallPlan::Handler(index) => guest.call_handler(*index).await,
            CallPlan::Bytes(export) => guest.call_bytes(export, call.payload.clone()).await,
            CallPlan::Values(export) => match arguments.as_slice() {
                _ if self.exports.classes.is_some() => guest.call_declared(export, arguments).await,
                [Val::List(items)] if export.bytes_to_bytes => {
                    let bytes = list_bytes(items).unwrap_or_default();
                    guest.call_bytes(export, bytes.into()).await
                }
                _ => guest.call_values(export, arguments).await,
            },
        };
        if let (CallPlan::Values(export), Err(error)) = (plan, &mut output) {
            Box::pin(adopt_declared_error(export, store.data_mut(), error)).await?;
        }
        // A workflow also commits if it waits or returns an error.
        if output.is_ok() || call.kind == MethodKind::Workflow {
            record_version(store.data_mut())?;
        }
        let output = match output {
            Err(error) if error.is::<TurnOver>() => CallOutput::NONE,
            output => output?,
        };
        let bytes = output.payload.as_ref().map_or(0, Bytes::len);
        check_result_size("the result", bytes, call)?;
        Ok(output)
    }
}

/// The problem of an import that the linker rejects for this `reason`, which names it.
fn does_not_link(reason: &str) -> Problem {
    let problem = invalid(format!(
        "this host lacks an import of the component, or has it with another type: {reason}"
    ));
    if reason.contains("`oprc:") {
        return problem.hint(OTHER_WIT_HINT);
    }
    problem
}

/// Makes an error that a method passes on its own, if the method declares it.
async fn adopt_declared_error(
    export: &ExportedFunction,
    data: &mut StoreData,
    error: &mut wasmtime::Error,
) -> wasmtime::Result<()> {
    let passed_on = failure(data, error).filter(|problem| problem.is_passed_on);
    let Some(json) = passed_on.map(|problem| problem.error.clone()) else {
        return Ok(());
    };
    if export.declares_error(data, json).await?
        && let Some(problem) = failure(data, error)
    {
        problem.is_passed_on = false;
    }
    Ok(())
}

/// The problem with which a guest has ended its run. A workflow keeps it for its commit.
fn failure<'a>(data: &'a mut StoreData, error: &'a mut wasmtime::Error) -> Option<&'a mut Problem> {
    if error.is::<TurnOver>() {
        return data.access.workflow()?.failure();
    }
    error.downcast_mut()
}

/// Returns the access of a run as its original type. A problem gets the operation and the callee,
/// such as `Counter/alice.increment`.
#[expect(clippy::expect_used, reason = "the caller has boxed this type")]
pub(crate) fn finish_call<T, A: ObjectAccess>(
    operation: &'static str,
    call: &CallContext,
    (result, access): RunResult<T>,
) -> (Result<T, Problem>, Box<A>) {
    let CallContext { class, method, .. } = call;
    let result = result.map_err(|problem| match access.object() {
        Some((_, id)) => problem.on(operation, format!("{class}/{id}.{method}")),
        None => problem.on(operation, format!("{class}.{method}")),
    });
    let access: Box<dyn Any> = access;
    (result, access.downcast().expect("the type is unchanged"))
}
