//! Predicts whether a class would accept a message: whether it has the method, and whether the
//! method takes the arguments. That needs only the catalog.
//!
//! A message runs after its sender has committed, so its rejection could no longer undo anything.
//! Senders and deployments therefore ask here first.

use std::sync::Arc;

use bytes::Bytes;
use oprc_types::catalog::{CallTarget, Class, Method, MethodKind};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ObjectId;
use oprc_types::wire::PayloadForm;
use oprc_wasm::{GuestMessage, ParameterTypes};
use quick_cache::sync::Cache;

/// The methods whose parameters are kept in memory.
const METHODS_MAX: usize = 512;

/// What a message runs on.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Receiver<'a> {
    /// An object. Without an id, it can be any object of the class.
    Object(Option<&'a ObjectId>),
    Function,
    /// A task of this object.
    Task(&'a ObjectId),
}

/// The call that a message will make.
#[derive(Clone, Copy)]
pub(crate) struct LaterCall<'a> {
    pub(crate) receiver: Receiver<'a>,
    /// The name of the method, in any spelling.
    pub(crate) method: &'a str,
    pub(crate) payload: &'a [u8],
    pub(crate) form: PayloadForm,
}

impl<'a> Receiver<'a> {
    /// An object, or a function if there is no object.
    pub(crate) fn of(object: Option<&'a ObjectId>) -> Self {
        object.map_or(Self::Function, |object| Self::Object(Some(object)))
    }
}

impl<'a> LaterCall<'a> {
    /// The call of a message to an object or a function, whose payload is JSON.
    pub(crate) fn of_json(message: &'a GuestMessage) -> Self {
        Self {
            receiver: Receiver::of(message.object.as_ref()),
            method: message.method.as_str(),
            payload: &message.payload,
            form: PayloadForm::Json,
        }
    }
}

/// The digest of a component, and the names of a class, its chosen interface and a method.
type MethodKey = (Bytes, String, Option<String>, String);

/// The parameters of the methods that have got messages lately.
pub(crate) struct ReceiverChecks(Cache<MethodKey, Option<Arc<ParameterTypes>>>);

impl Default for ReceiverChecks {
    fn default() -> Self {
        Self(Cache::new(METHODS_MAX))
    }
}

impl ReceiverChecks {
    /// Checks that `class` would accept a call. If the call can run in the class or in its canary,
    /// both must accept it.
    ///
    /// # Errors
    /// `invalid` for the method or its arguments; `payload-too-large`.
    pub(crate) fn check(&self, class: &Class, call: LaterCall<'_>) -> Result<(), Problem> {
        match call.receiver {
            Receiver::Object(Some(object)) | Receiver::Task(object) => {
                self.check_version(class.serving(CallTarget::Object(object)), call)
            }
            Receiver::Object(None) | Receiver::Function => class
                .variants()
                .try_for_each(|version| self.check_version(version, call)),
        }
    }

    fn check_version(&self, class: &Class, call: LaterCall<'_>) -> Result<(), Problem> {
        let method = class.method_like(call.method);
        let name = method.map_or(call.method, |method| &method.name);
        if method.is_none() && !class.generic && !matches!(call.receiver, Receiver::Task(_)) {
            let detail = format!("class {} has no method `{name}`", class.name);
            return Err(Problem::new(Code::Invalid, detail).hint(format!(
                "`oprc class describe {}` lists its methods; deploy a new method before the code \
                 that calls it",
                class.name
            )));
        }
        check_kind(class, name, call.receiver)?;

        let limits = &class.settings.limits;
        let (bytes, bytes_max) = (call.payload.len() as u64, limits.payload_kib * 1024);
        if bytes > bytes_max {
            let detail = format!(
                "the arguments have {bytes} bytes, and class {} allows {bytes_max}",
                class.name
            );
            return Err(Problem::new(Code::PayloadTooLarge, detail)
                .hint("send less, or raise payload_kib in the manifest of the receiver"));
        }

        // Only its worker knows the parameters of an external function.
        let typed = method.filter(|_| !class.settings.is_external(name));
        match typed.and_then(|method| self.parameters(class, method)) {
            Some(parameters) => parameters.check(call.payload, call.form, limits),
            None => Ok(()),
        }
    }

    fn parameters(&self, class: &Class, method: &Method) -> Option<Arc<ParameterTypes>> {
        let exports = class.settings.exports.as_ref();
        let key = (
            class.digest.clone(),
            class.name.clone(),
            exports.and_then(|exports| exports.interface.clone()),
            method.name.clone(),
        );
        self.0.get(&key).unwrap_or_else(|| {
            let parameters = ParameterTypes::of(method).map(Arc::new);
            self.0.insert(key, parameters.clone());
            parameters
        })
    }
}

/// Like [`ReceiverChecks::check`], for a caller that checks too rarely to need the cache.
pub(crate) fn check_once(class: &Class, call: LaterCall<'_>) -> Result<(), Problem> {
    ReceiverChecks(Cache::new(1)).check(class, call)
}

/// Checks that the method `name` can run on `receiver`.
fn check_kind(class: &Class, name: &str, receiver: Receiver<'_>) -> Result<(), Problem> {
    let settings = &class.settings;
    let class = &class.name;
    let on_object = "send the message to an object";
    let (what, hint) = match (receiver, settings.kind_of(name)) {
        (Receiver::Task(_), MethodKind::Task) => return Ok(()),
        (Receiver::Task(_), _) => return Err(no_such_task(class, name)),
        (_, MethodKind::Task) => ("a task", "only a method of its class can start it"),
        (Receiver::Function, MethodKind::Workflow) => ("a workflow", on_object),
        (Receiver::Function, _) if settings.is_atomic(name) => ("atomic", on_object),
        (Receiver::Object(_), _) if settings.is_external(name) => (
            "external",
            "send the message to the function, and pass the id of the object as an argument",
        ),
        (Receiver::Function, _) if !settings.is_function(name) => ("a method", on_object),
        (Receiver::Object(_), _) if !settings.is_method(name) => (
            "a function",
            "send the message to the function, without an object",
        ),
        _ => return Ok(()),
    };
    let detail = format!("`{name}` of class {class} is {what}");
    Err(Problem::new(Code::Invalid, detail).hint(hint))
}

/// The problem of a method that starts a function as a task, although it is none.
pub(crate) fn no_such_task(class: &str, name: &str) -> Problem {
    let hint = "mark the function as a task, or list it in `tasks` in the manifest; for a worker, in \
                `tasks` of [class.external]";
    Problem::new(Code::Invalid, format!("class {class} has no task `{name}`")).hint(hint)
}
