//! Checks the call of an external function or task, before it waits for a worker. Pure.

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::id::MethodName;
use oprc_types::json::without_byte_order_mark;
use oprc_types::wire::PayloadForm;
use oprc_wasm::CallContext;
use oprc_wasm::value::{DEPTH_MAX, is_deeper_than, is_json};

use crate::components::class_registry::LoadedClass;

/// Checks a call, and leaves the [`arguments`] for the worker as its payload.
///
/// # Errors
/// `payload-too-large`, and those of [`arguments`].
pub(super) fn prepare(call: &mut CallContext, has_object: bool) -> Result<(), Problem> {
    let bytes = call.payload.len() as u64;
    let bytes_max = call.limits.payload_kib * 1024;
    if bytes > bytes_max {
        let detail = format!("the request has {bytes} bytes; the class allows {bytes_max}");
        return Err(Problem::not_run(Code::PayloadTooLarge, detail).public());
    }

    call.payload = arguments(&call.method, has_object, &call.payload, call.form)?;
    call.form = PayloadForm::Json;
    Ok(())
}

/// Returns what a worker gets for the body of a call: a JSON array with the arguments by position,
/// or an object with them by name.
///
/// # Errors
/// `invalid` for a call on an object, and for any other body that is not empty.
pub(crate) fn arguments(
    function: &MethodName,
    has_object: bool,
    body: &Bytes,
    form: PayloadForm,
) -> Result<Bytes, Problem> {
    let invalid = |rule: &str, hint: &'static str| {
        let detail = format!("`{function}` is external, so {rule}");
        Err(Problem::not_run(Code::Invalid, detail).public().hint(hint))
    };
    if has_object {
        let hint = "call it as a function, and pass the id of the object as an argument";
        return invalid("it cannot run on an object", hint);
    }

    let json = without_byte_order_mark(body).trim_ascii();
    if json.is_empty() {
        return Ok(Bytes::from_static(b"[]"));
    }
    let is_arguments = |text: &str| text.starts_with(['[', '{']) && is_json(text);
    let text = str::from_utf8(json).unwrap_or_default();
    if form == PayloadForm::Json && is_arguments(text) {
        // The arguments are inside the first level.
        if is_deeper_than(text, DEPTH_MAX + 1) {
            let detail =
                format!("an argument is nested too deeply; a value has up to {DEPTH_MAX} levels");
            return Err(Problem::not_run(Code::Invalid, detail).public());
        }
        return Ok(body.slice_ref(json));
    }
    invalid(
        "the body must be a JSON object with the arguments by name, or an array in their order",
        "send it as application/json, with bytes as a string in base64",
    )
}

/// Checks that the component has the method of a call. The component's own error would not list
/// the external functions, since the caller may mean one of them.
pub(super) fn check_exported(class: &LoadedClass, method: &MethodName) -> Result<(), Problem> {
    let external = &class.class.settings.external;
    if external.is_empty() || class.has_method(method.as_str()) {
        return Ok(());
    }

    let name = &class.name;
    let detail = format!("class {name} has no function `{method}`");
    let hint = format!(
        "its external names are {}; `oprc class describe {name}` lists all",
        external.join(", ")
    );
    Err(Problem::not_run(Code::NotFound, detail).hint(hint))
}

/// The refusal of a call within an atomic method.
pub(crate) fn not_atomic(function: &MethodName) -> Problem {
    let detail = format!("`{function}` is external, so an atomic method could not undo its writes");
    Problem::not_run(Code::Invalid, detail)
        .hint("call it before the atomic method, and pass the result to that")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn prepared(body: &str, form: PayloadForm) -> Result<Bytes, Code> {
        let mut call = CallContext::blank("A", "f").unwrap();
        call.limits.payload_kib = 1;
        call.payload = Bytes::copy_from_slice(body.as_bytes());
        call.form = form;
        prepare(&mut call, false).map_err(|problem| problem.kind())?;
        Ok(call.payload)
    }

    #[test]
    fn worker_gets_an_array_or_an_object() {
        for (body, expected) in [("", "[]"), ("\u{feff} [1]\n", "[1]"), ("{}", "{}")] {
            assert_eq!(prepared(body, PayloadForm::Json).unwrap(), expected);
        }
        assert_eq!(prepared("", PayloadForm::Raw).unwrap(), "[]");
    }

    #[test]
    fn other_bodies_are_refused() {
        for body in ["5", "null", "[1", "[] []"] {
            assert_eq!(prepared(body, PayloadForm::Json), Err(Code::Invalid));
        }
        assert_eq!(prepared("[]", PayloadForm::Raw), Err(Code::Invalid));

        let large = prepared(&format!("[{}]", " ".repeat(1023)), PayloadForm::Json);
        assert_eq!(large, Err(Code::PayloadTooLarge));
    }
}
