//! Recognises the imports through which a component calls other classes with WIT types.
//!
//! The interface that a class exports has no place for the id of an object. So a caller declares
//! the method again, with the receiver as its first parameter:
//!
//! | leading parameters | the function |
//! | --- | --- |
//! | an `object-ref` | calls the method of its name on that object |
//! | `class: string` | calls the function of its name in that class |
//! | either, and then the `options` of `oprc:odgm/messages` | sends that call as a message |

use oprc_types::error::Problem;
use oprc_types::limits::KIB;
use wasmtime::Engine;
use wasmtime::component::Type;
use wasmtime::component::types::{ComponentFunc, ComponentItem};

use super::spin::is_spin_interface;
use crate::error::invalid;
use crate::value::{TypeBudget, WitType, convert_type};

/// The rule for a typed import, as the hint of a refused import.
pub(crate) const TYPED_IMPORT_HINT: &str = "to call another class through an import, give each function the first parameter \
     `object: object-ref` of oprc:odgm/types, or `class: string` for a function without an object";

/// The types of all typed imports of a component, written out. They stay in memory.
const SIGNATURES_BYTES_MAX: usize = 256 * KIB;

// Types of the package `oprc:odgm`. The types of components are structural.
const OBJECT_REF: &str = "record { class: string, id: string }";
const MESSAGE_OPTIONS: &str =
    "record { due: variant { now, delay(u64), at(u64) }, key: option<string> }";
const CALL_ERROR: &str =
    "variant { failed(string), problem(record { code: string, detail: string }) }";

/// A function that calls the method or function of the same name.
pub(crate) struct TypedImport {
    pub(crate) name: String,
    /// The receiver is an object, and not a class.
    pub(crate) has_object: bool,
    /// The parameters of the callee, which are the last parameters of the import.
    pub(crate) params: Vec<(String, WitType)>,
    pub(super) kind: CallKind,
}

pub(super) enum CallKind {
    Message,
    /// A nested call. The guest ignores the callee's result if `result` is `None`.
    Call {
        result: Option<WitType>,
        caught: Caught,
    },
}

/// The failures of a call that its import returns. Any other failure ends the turn.
pub(super) enum Caught {
    /// The import does not return a `result`.
    Nothing,
    /// The callee's own error, if it has this type. `None` accepts each own error.
    OwnError(Option<WitType>),
    /// The error type is `error` of `oprc:odgm/objects`.
    Everything,
}

/// Returns whether an import is a function with a receiver, or an interface with such a function.
/// The packages of the host never are.
pub(crate) fn is_typed_import(name: &str, import: &ComponentItem, engine: &Engine) -> bool {
    if name.starts_with("oprc:") || name.starts_with("wasi:") || is_spin_interface(name) {
        return false;
    }
    let is_call = |item: &ComponentItem| match item {
        ComponentItem::ComponentFunc(func) => has_receiver(func),
        _ => false,
    };
    match import {
        ComponentItem::ComponentInstance(interface) => {
            (interface.exports(engine)).any(|(_, export)| is_call(&export.ty))
        }
        other => is_call(other),
    }
}

fn has_receiver(func: &ComponentFunc) -> bool {
    func.params().next().is_some_and(|(name, ty)| {
        let converted = convert_type(&ty, &mut TypeBudget::default());
        (name == "class" && ty == Type::String)
            || converted.is_ok_and(|ty| ty.to_string() == OBJECT_REF)
    })
}

impl TypedImport {
    /// Checks the imported function `name`, and adds the size of its types to `signature_bytes`.
    ///
    /// # Errors
    /// `invalid-component` if the host cannot make a call of it.
    pub(super) fn parse(
        name: &str,
        func: &ComponentFunc,
        signature_bytes: &mut usize,
    ) -> Result<Self, Problem> {
        let refusal = |reason: &str| invalid(format!("the imported function `{name}` {reason}"));
        if !has_receiver(func) {
            return Err(refusal("does not begin with a receiver").hint(TYPED_IMPORT_HINT));
        }
        if func.async_() {
            return Err(refusal("is async").hint("remove `async`; the call waits for its result"));
        }

        let mut budget = TypeBudget::default();
        let mut convert = |ty: &Type| {
            let ty = convert_type(ty, &mut budget)
                .map_err(|error| refusal(&format!("takes or returns {error}")))?;
            *signature_bytes += ty.to_string().len();
            Ok::<_, Problem>(ty)
        };
        let params = func.params().skip(1);
        let params = params.map(|(name, ty)| Ok((name.to_owned(), convert(&ty)?)));
        let mut params = params.collect::<Result<Vec<_>, Problem>>()?;
        let result = func.results().next().map(|ty| convert(&ty)).transpose()?;

        *signature_bytes += OBJECT_REF.len();
        if *signature_bytes > SIGNATURES_BYTES_MAX {
            let detail = format!("the typed imports take more than {SIGNATURES_BYTES_MAX} bytes");
            return Err(invalid(detail).hint("import fewer functions, or use smaller types"));
        }

        let is_message = (params.first()).is_some_and(|(_, ty)| ty.to_string() == MESSAGE_OPTIONS);
        let kind = match (is_message, result) {
            (true, Some(_)) => {
                return Err(refusal("sends a message, but has a result")
                    .hint("remove the result; or remove the options, to make a call that waits"));
            }
            (true, None) => {
                params.remove(0);
                CallKind::Message
            }
            (false, result) => CallKind::returning(result),
        };
        Ok(Self {
            name: name.to_owned(),
            has_object: func.params().next().is_some_and(|it| it.1 != Type::String),
            params,
            kind,
        })
    }

    /// The type in which the guest reads the callee's result. `None` if it ignores the result.
    pub(crate) fn result(&self) -> Option<&WitType> {
        match &self.kind {
            CallKind::Message => None,
            CallKind::Call { result, .. } => result.as_ref(),
        }
    }
}

impl CallKind {
    fn returning(result: Option<WitType>) -> Self {
        let Some(WitType::Result(ok, error)) = result else {
            let caught = Caught::Nothing;
            return Self::Call { result, caught };
        };
        let caught = match error {
            Some(error) if error.to_string() == CALL_ERROR => Caught::Everything,
            error => Caught::OwnError(error.map(|ty| *ty)),
        };
        let result = ok.map(|ty| *ty);
        Self::Call { result, caught }
    }
}
