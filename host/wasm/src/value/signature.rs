//! The signature of a method: decodes the body of a call to arguments, and encodes the method's
//! result.

use std::borrow::Cow;
use std::fmt::Display;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_types::catalog::Method;
use oprc_types::error::{Code, Problem};
use oprc_types::json::without_byte_order_mark;
use oprc_types::limits::MIB;
use oprc_types::wire::PayloadForm;
use oprc_types::wit_types::{NamedItems, abbreviate_json};
use wasmtime::component::Val;

use super::declared::DeclaredTypes;
use super::json_outline::{DEPTH_MAX, is_deeper_than};
use super::json_text::{ValueError, describe, excerpt, for_each_child, is_json};
use super::json_to_wit::{ArgumentMemory, bytes_value, decode, list_fields};
use super::path::ValuePath;
use super::wit_to_json::{encode, list_bytes};
use super::wit_types::WitType;

/// The memory for checking that a passed-on error has a WIT type.
const ERROR_VALUE_BYTES_MAX: usize = MIB;

/// The encoded result of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallOutput {
    /// The result. `None` if the method has none.
    pub payload: Option<Bytes>,
    /// The encoding of the payload.
    pub form: PayloadForm,
}

impl CallOutput {
    /// The output of a run without a result.
    pub const NONE: Self = Self {
        payload: None,
        form: PayloadForm::Json,
    };
}

/// The parameter and result types of a method.
#[derive(Debug, Clone)]
pub(crate) struct Signature {
    /// Name and type of each parameter, in order.
    pub(crate) params: NamedItems<(String, WitType)>,
    /// The type of the result. `None` if the method has no result.
    pub result: Option<WitType>,
    /// `None` if the WIT types say all.
    pub(crate) declared: Option<DeclaredTypes>,
}

impl Signature {
    /// Returns the method's entry in the catalog.
    pub(crate) fn describe(&self, name: &str) -> Method {
        let mut method = Method::from_wit(name, &self.params, self.result.as_ref());
        if let Some(declared) = &self.declared {
            method.schema = declared.schema.to_json();
        }
        method
    }

    /// Returns whether the only parameter is a `list<u8>`, so that the body of a call may be the
    /// bytes themselves.
    pub(crate) fn accepts_raw_body(&self) -> bool {
        matches!(&*self.params, [(_, WitType::Bytes)])
    }

    /// Decodes the arguments in the body of a call. Counts each value in `memory` before it
    /// allocates it.
    ///
    /// # Errors
    /// `invalid` with the path, the expected type and the value that was found; `payload-too-large`
    /// past the limit of `memory`.
    pub(crate) fn decode_arguments(
        &self,
        payload: &[u8],
        form: PayloadForm,
        memory: &mut ArgumentMemory,
    ) -> Result<Vec<Val>, Problem> {
        let arguments = match form {
            PayloadForm::Raw if self.accepts_raw_body() => {
                bytes_value(payload, memory).map(|bytes| vec![bytes])
            }
            PayloadForm::Raw if !payload.is_empty() => Err(ValueError(
                "a raw body needs a method whose only parameter is a list<u8>; send JSON".into(),
            )),
            _ => self.json_arguments(payload, memory),
        };
        arguments.map_err(|ValueError(detail)| {
            if memory.is_exceeded() {
                let hint = "send less at once, or raise memory_mib in the manifest and the memory of the host";
                return Problem::new(Code::PayloadTooLarge, detail).hint(hint);
            }
            let hint = format!("the parameters are ({})", self.list_params());
            Problem::new(Code::Invalid, abbreviate_json(&detail)).hint(abbreviate_json(&hint))
        })
    }

    /// Decodes arguments by name or by position. Options at the end of an array may be absent, and
    /// so may the whole body.
    fn json_arguments(
        &self,
        payload: &[u8],
        memory: &mut ArgumentMemory,
    ) -> Result<Vec<Val>, ValueError> {
        let json = std::str::from_utf8(without_byte_order_mark(payload)).map_err(|error| {
            let position = error.valid_up_to();
            ValueError(format!("the body is not UTF-8 at byte {position}"))
        })?;
        let body = json.trim_ascii();
        let mut arguments = vec![None; self.params.len()];
        if body.starts_with(['{', '[']) {
            let mut positions = 0..self.params.len();
            for_each_child(json, |name, argument| {
                let index = if body.starts_with('{') {
                    self.position_of(name)?
                } else {
                    positions
                        .next()
                        .ok_or_else(|| too_many_arguments(self.params.len()))?
                };
                if arguments[index].is_some() {
                    let (name, _) = self.param(index);
                    return Err(ValueError(format!("{name}: duplicate parameter")));
                }
                arguments[index] = Some(self.decode_argument(index, argument, memory)?);
                Ok(())
            })?;
        } else if !body.is_empty() {
            let found = describe(body);
            let expected = "the body must be a JSON object with the parameters by name, or an array in their order";
            return Err(ValueError(format!("{expected}, found {found}")));
        }

        let complete = arguments
            .into_iter()
            .enumerate()
            .map(|(index, argument)| match argument {
                Some(argument) => Ok(argument),
                None if self.params[index].1.is_option() => Ok(Val::Option(None)),
                None => {
                    let (name, ty) = self.param(index);
                    Err(ValueError(format!("{name}: missing, expected {ty}")))
                }
            });
        complete.collect()
    }

    fn decode_argument(
        &self,
        index: usize,
        json: &str,
        memory: &mut ArgumentMemory,
    ) -> Result<Val, ValueError> {
        // Also for a type that allows any JSON, whose value nothing else looks into.
        if is_deeper_than(json, DEPTH_MAX) {
            let (name, _) = self.param(index);
            return Err(ValueError(format!(
                "{name}: nested too deeply; a value has up to {DEPTH_MAX} levels"
            )));
        }
        let (name, ty) = &self.params[index];
        match &self.declared {
            Some(declared) => declared.decode_argument(index, json, ty, memory),
            None => decode(json, ty, &ValuePath::root(name), memory),
        }
    }

    /// Finds a parameter by its name in the source or in WIT.
    fn position_of(&self, name: &str) -> Result<usize, ValueError> {
        let declared = self
            .declared
            .as_ref()
            .and_then(|declared| declared.param_names.position_of(name));
        declared
            .or_else(|| self.params.position_like(name))
            .ok_or_else(|| {
                let known = self.list_params();
                let known = if known.is_empty() { "none" } else { &known };
                ValueError(format!(
                    "{}: unknown parameter, expected {known}",
                    excerpt(name)
                ))
            })
    }

    /// The name and the type of a parameter, as its author has written them.
    fn param(&self, index: usize) -> (&str, &dyn Display) {
        if let Some(declared) = &self.declared {
            let param = &declared.schema.params[index];
            return (&param.name, &param.schema);
        }
        let (name, ty) = &self.params[index];
        (name, ty)
    }

    fn list_params(&self) -> String {
        let Some(declared) = &self.declared else {
            return list_fields(&self.params);
        };
        let params = declared.schema.params.iter().map(ToString::to_string);
        params.collect::<Vec<_>>().join(", ")
    }

    /// Encodes the value that the method returned. If its type is a `result`, the output is its
    /// `ok` value.
    ///
    /// # Errors
    /// `function-error` with the method's own error, `trap` if the value has no JSON form or not
    /// its declared type, `payload-too-large` if its JSON exceeds `bytes_max`. The caller checks
    /// the size of a `list<u8>`.
    pub(crate) fn encode_result(
        &self,
        value: Option<&Val>,
        accept: PayloadForm,
        bytes_max: usize,
    ) -> Result<CallOutput, Problem> {
        let output = match value.zip(self.result.as_ref()) {
            Some((Val::Result(Ok(value)), WitType::Result(ty, _))) => {
                value.as_deref().zip(ty.as_deref())
            }
            Some((Val::Result(Err(value)), WitType::Result(_, ty))) => {
                let json = match value.as_deref().zip(ty.as_deref()) {
                    Some((value, ty)) => self.encode_part(value, ty, Part::Error, bytes_max)?,
                    None => b"null".to_vec(),
                };
                return Err(function_error(String::from_utf8_lossy(&json).into_owned()));
            }
            other => other,
        };
        if let Some((Val::List(items), WitType::Bytes)) = output
            && let Some(bytes) = list_bytes(items)
        {
            return Ok(bytes_output(bytes, accept));
        }
        let json = output.map(|(value, ty)| self.encode_part(value, ty, Part::Result, bytes_max));
        Ok(CallOutput {
            payload: json.transpose()?.map(Bytes::from),
            form: PayloadForm::Json,
        })
    }

    /// Returns whether the method declares this error, which is JSON text, as one of its own.
    pub(crate) fn declares_error(&self, json: &str) -> bool {
        if let Some(declared) = &self.declared {
            return is_json(json) && declared.is_error(json.trim_ascii());
        }
        let Some(WitType::Result(_, Some(ty))) = &self.result else {
            return false;
        };
        let mut memory = ArgumentMemory::new(ERROR_VALUE_BYTES_MAX);
        **ty != WitType::Json && decode(json, ty, &ValuePath::root("error"), &mut memory).is_ok()
    }

    fn encode_part(
        &self,
        value: &Val,
        ty: &WitType,
        part: Part,
        bytes_max: usize,
    ) -> Result<Vec<u8>, Problem> {
        let declared = self.declared.as_ref();
        let (root, schema) = match part {
            Part::Result => ("result", declared.and_then(|it| it.schema.result.as_ref())),
            Part::Error => ("error", declared.and_then(|it| it.schema.error.as_ref())),
        };
        let json = to_json(value, ty, root, bytes_max)?;
        let Some((declared, schema)) = declared.zip(schema) else {
            return Ok(json);
        };

        // `from_utf8_lossy` is much slower for a valid text.
        let text = str::from_utf8(&json).map_or_else(|_| String::from_utf8_lossy(&json), Cow::from);
        match declared.conform(&text, schema, &ValuePath::root(root)) {
            Ok(Cow::Borrowed(_)) => Ok(json),
            Ok(Cow::Owned(stripped)) => Ok(stripped.into_bytes()),
            Err(ValueError(detail)) => Err(Problem::new(Code::Trap, detail).hint(format!(
                "the method's {root} must have its declared type; correct one of them"
            ))),
        }
    }
}

/// What a method has ended with.
#[derive(Clone, Copy)]
enum Part {
    Result,
    Error,
}

/// Encodes a `list<u8>` result: the bytes themselves if the caller accepts them, otherwise base64
/// in JSON.
pub(crate) fn bytes_output(bytes: Vec<u8>, accept: PayloadForm) -> CallOutput {
    let (payload, form) = if accept == PayloadForm::Raw {
        (Some(bytes.into()), PayloadForm::Raw)
    } else {
        let json = ["\"", &STANDARD.encode(bytes), "\""].concat();
        (Some(json.into()), PayloadForm::Json)
    };
    CallOutput { payload, form }
}

fn too_many_arguments(expected: usize) -> ValueError {
    let note = match expected {
        1 => "; a list as the only argument is written [[...]]",
        _ => "",
    };
    ValueError(format!("too many arguments, expected {expected}{note}"))
}

fn to_json(value: &Val, ty: &WitType, root: &str, bytes_max: usize) -> Result<Vec<u8>, Problem> {
    let mut out = Vec::new();
    match encode(value, ty, &mut out, &ValuePath::root(root), bytes_max) {
        Ok(()) => Ok(out),
        Err(error) if error.is_io() => Err(too_large(
            &format!("the method's {root} has more than {bytes_max} bytes"),
            bytes_max,
        )),
        // The value has no JSON form. The function is at fault, not the caller.
        Err(error) => Err(Problem::new(Code::Trap, error.to_string())),
    }
}

/// Ends the detail of a function's own error. The host removes it if something of the run stands.
pub const NOTHING_WRITTEN: &str = "; nothing was written";

/// Returns the problem `function-error` for the function's own error, which is JSON text.
fn function_error(error: String) -> Problem {
    let mut problem = Problem::new(
        Code::FunctionError,
        format!("the method returned an error{NOTHING_WRITTEN}"),
    );
    problem.error = error;
    problem
}

/// The problem for an own error that a guest gives as text, whose JSON can have up to `bytes_max`.
/// Other text becomes a JSON string.
pub(crate) fn handler_error(text: String, bytes_max: usize) -> Problem {
    let is_encoded = is_json(&text);
    // escapes can make it six times as large, so the check comes first
    let bytes = if is_encoded {
        text.len()
    } else {
        oprc_types::json::string_bytes(&text)
    };
    if bytes > bytes_max {
        return too_large(&format!("the method's error has {bytes} bytes"), bytes_max);
    }
    if is_encoded {
        return function_error(text);
    }
    function_error(serde_json::Value::from(text).to_string())
}

/// The problem for output of the function that exceeds the limit of its class. `what` says what is
/// too large.
pub fn too_large(what: &str, bytes_max: usize) -> Problem {
    Problem::new(
        Code::PayloadTooLarge,
        format!("{what}; the limit of the class is {bytes_max}"),
    )
    .hint("raise payload_kib in the manifest, or return less")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_past_the_limit_is_not_escaped() {
        assert_eq!(handler_error("\0".into(), 8).error, r#""\u0000""#);
        assert_eq!(handler_error("\0".into(), 7).kind(), Code::PayloadTooLarge);
    }

    #[test]
    fn json_error_past_the_limit_is_rejected() {
        assert_eq!(handler_error("[1]".into(), 3).error, "[1]");
        assert_eq!(handler_error("[1]".into(), 2).kind(), Code::PayloadTooLarge);
    }
}
