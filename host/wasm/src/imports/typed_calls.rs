//! Links and runs the typed imports that [`super::typed_signature`] describes.
//!
//! A typed import only converts values. The call itself is `objects.invoke`, `objects.call` or a
//! function of `messages`, and has the same access rules, checks and replays.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use oprc_types::error::{Code, Problem};
use oprc_types::limits::FIELD_VALUE_BYTES_MAX;
use wasmtime::Result;
use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, Linker, LinkerInstance, Val};

use super::bindings::oprc::odgm::messages::{self, Due, ObjectRef, Options};
use super::bindings::oprc::odgm::{context, objects};
use super::typed_signature::{CallKind, Caught, TypedImport, is_typed_import};
use crate::error::{error_chain, internal, invalid};
use crate::instance::{INLINE_BYTES_MAX, StoreData, arguments_bytes_max, payload_bytes_max};
use crate::value::{ArgumentMemory, WitType, decode_output, encode_arguments, value_bytes};

/// Adds the typed imports of `component` to `linker`, and returns them.
///
/// # Errors
/// Those of [`TypedImport::parse`].
pub(crate) fn link_typed_imports(
    linker: &mut Cow<'_, Linker<StoreData>>,
    component: &Component,
) -> Result<Vec<Arc<TypedImport>>, Problem> {
    let engine = component.engine();
    let mut imports = Vec::new();
    let mut bytes = 0;
    let mut link = |instance: &mut LinkerInstance<'_, StoreData>, name: &str, item| {
        if let ComponentItem::ComponentFunc(func) = item {
            let import = Arc::new(TypedImport::parse(name, &func, &mut bytes)?);
            define(instance, name, Arc::clone(&import))?;
            imports.push(import);
        }
        Ok::<_, Problem>(())
    };

    let ty = component.component_type();
    for (name, import) in ty.imports(engine) {
        if !is_typed_import(name, &import.ty, engine) {
            continue;
        }
        let ComponentItem::ComponentInstance(interface) = &import.ty else {
            link(&mut linker.to_mut().root(), name, import.ty)?;
            continue;
        };
        let instance = linker.to_mut().instance(name);
        let mut instance = instance.map_err(|error| invalid(error_chain(&error)))?;
        for (name, export) in interface.exports(engine) {
            link(&mut instance, name, export.ty)?;
        }
    }
    Ok(imports)
}

fn define(
    instance: &mut LinkerInstance<'_, StoreData>,
    name: &str,
    import: Arc<TypedImport>,
) -> Result<(), Problem> {
    let defined = instance.func_new_async(name, move |mut store, _, values, results| {
        let import = Arc::clone(&import);
        Box::new(async move {
            let returned = run(store.data_mut(), &import, values).await?;
            if let (Some(result), Some(returned)) = (results.first_mut(), returned) {
                *result = returned;
            }
            Ok(())
        })
    });
    defined.map_err(|error| invalid(error_chain(&error)))
}

/// Makes the call or sends the message. Returns the result of the import, if it has one.
async fn run(data: &mut StoreData, import: &TypedImport, values: &[Val]) -> Result<Option<Val>> {
    let (leading, arguments) = values.split_at(values.len() - import.params.len());
    let callee = Callee::of(leading, &import.name).ok_or_else(unexpected_value)?;
    let bytes_max = payload_bytes_max(&data.call).max(FIELD_VALUE_BYTES_MAX);
    let body = encode_arguments(&import.params, arguments, bytes_max)?;

    let CallKind::Call { result, caught } = &import.kind else {
        let options = message_options(leading).ok_or_else(unexpected_value)?;
        callee.send(data, body, options)?;
        return Ok(None);
    };
    // The engine keeps its copy of the arguments while the call waits.
    data.count_native(values.iter().map(value_bytes).sum())?;
    let outcome = callee.call(data, body).await?;
    data.count_native(0)?;

    let error = match (outcome, result) {
        (Ok(_), None) => return Ok(success(None, caught)),
        (Ok(output), Some(ty)) => {
            let value = decode(data, output, ty, "result").await?;
            let value = value.map_err(|reason| callee.unexpected_result(&reason))?;
            return Ok(success(Some(value), caught));
        }
        (Err(error), _) => error,
    };

    let error = match (error, caught) {
        (error, Caught::Everything) => Some(call_error(error)),
        (objects::Error::Problem(problem), _) => return Err(callee.failure(&problem).into()),
        (objects::Error::Failed(_), Caught::OwnError(None)) => None,
        (objects::Error::Failed(json), Caught::OwnError(Some(ty))) => {
            match decode(data, json.clone().into_bytes(), ty, "error").await? {
                Ok(error) => Some(error),
                Err(_) => return pass_on(data, json),
            }
        }
        (objects::Error::Failed(json), Caught::Nothing) => return pass_on(data, json),
    };
    Ok(Some(Val::Result(Err(error.map(Box::new)))))
}

/// The result of an import whose call has returned `value`.
fn success(value: Option<Val>, caught: &Caught) -> Option<Val> {
    match caught {
        Caught::Nothing => value,
        Caught::OwnError(_) | Caught::Everything => Some(Val::Result(Ok(value.map(Box::new)))),
    }
}

/// Ends the turn with an own error of the callee that the import does not declare.
fn pass_on(data: &mut StoreData, error: String) -> Result<Option<Val>> {
    context::Host::propagate(data, error).map(|()| None)
}

/// Converts the output of a callee, and counts the memory of the value. The inner error says why
/// the output is not of the type.
async fn decode(
    data: &mut StoreData,
    output: Vec<u8>,
    ty: &WitType,
    root: &'static str,
) -> Result<Result<Val, String>> {
    let mut memory = ArgumentMemory::for_output(arguments_bytes_max(&data.call.limits));
    let is_large = output.len() > INLINE_BYTES_MAX;
    let mut convert = move |ty: &WitType| {
        let value = decode_output(&output, ty, root, &mut memory);
        (value, memory.reserved())
    };
    let (value, bytes) = if is_large {
        let ty = ty.clone();
        data.run_native(0, move || convert(&ty)).await?.0
    } else {
        convert(ty)
    };
    data.count_native(bytes)?;
    Ok(value)
}

/// The method or function that a typed import calls.
struct Callee<'a> {
    class: &'a str,
    /// `None` for a function.
    id: Option<&'a str>,
    name: &'a str,
}

impl<'a> Callee<'a> {
    /// Reads the receiver in the `leading` arguments of the import `name`.
    fn of(leading: &'a [Val], name: &'a str) -> Option<Self> {
        let (class, id) = match leading.first()? {
            Val::String(class) => (class, None),
            Val::Record(members) => match members.as_slice() {
                [(_, Val::String(class)), (_, Val::String(id))] => (class, Some(id.as_str())),
                _ => return None,
            },
            _ => return None,
        };
        Some(Self { class, id, name })
    }

    fn object(&self) -> Option<ObjectRef> {
        self.id.map(|id| ObjectRef {
            class: self.class.to_owned(),
            id: id.to_owned(),
        })
    }

    async fn call(
        &self,
        data: &mut StoreData,
        body: Vec<u8>,
    ) -> Result<Result<Vec<u8>, objects::Error>> {
        let name = self.name.to_owned();
        match self.object() {
            Some(object) => objects::Host::invoke(data, object, name, body).await,
            None => objects::Host::call(data, self.class.to_owned(), name, body).await,
        }
    }

    fn send(&self, data: &mut StoreData, body: Vec<u8>, options: Options) -> Result<()> {
        let (class, name) = (self.class.to_owned(), self.name.to_owned());
        match self.object() {
            Some(object) => messages::Host::send(data, object, name, body, options),
            None => messages::Host::send_to_function(data, class, name, body, options),
        }
    }

    fn failure(&self, problem: &objects::Problem) -> Problem {
        let objects::Problem { code, detail } = problem;
        let detail = format!("the call of {self} failed with {code}: {detail}");
        Problem::new(Code::Trap, detail).hint(
            "to handle such a failure, let the import return result<T, error> with the type \
             `error` of oprc:odgm/objects",
        )
    }

    fn unexpected_result(&self, reason: &str) -> Problem {
        let detail = format!("{self} has run, but its import declares another type: {reason}");
        Problem::new(Code::Trap, detail).hint(format!(
            "give the import the result that `oprc class describe {}` shows",
            self.class
        ))
    }
}

impl fmt::Display for Callee<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { class, id, name } = self;
        match id {
            Some(id) => write!(f, "{class}/{id:.256}.{name}"),
            None => write!(f, "{class}.{name}"),
        }
    }
}

/// Reads the options in the `leading` arguments of an import that sends a message.
fn message_options(leading: &[Val]) -> Option<Options> {
    let [_, Val::Record(members)] = leading else {
        return None;
    };
    let [(_, Val::Variant(case, ms)), (_, Val::Option(key))] = members.as_slice() else {
        return None;
    };
    let due = match (case.as_str(), ms.as_deref()) {
        ("now", None) => Due::Now,
        ("delay", Some(Val::U64(ms))) => Due::Delay(*ms),
        ("at", Some(Val::U64(ms))) => Due::At(*ms),
        _ => return None,
    };
    let key = match key.as_deref() {
        Some(Val::String(key)) => Some(key.clone()),
        _ => None,
    };
    Some(Options { due, key })
}

/// Converts `error` of `oprc:odgm/objects` to a dynamic value.
fn call_error(error: objects::Error) -> Val {
    let (case, payload) = match error {
        objects::Error::Failed(json) => ("failed", Val::String(json)),
        objects::Error::Problem(objects::Problem { code, detail }) => {
            let members = [("code", code), ("detail", detail)];
            let members = members.map(|(name, text)| (name.to_owned(), Val::String(text)));
            ("problem", Val::Record(members.into()))
        }
    };
    Val::Variant(case.to_owned(), Some(Box::new(payload)))
}

/// The engine has checked each value against the type that [`TypedImport::parse`] has accepted.
fn unexpected_value() -> Problem {
    internal("the argument of a typed import does not have its declared type")
}
