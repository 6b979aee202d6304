//! The signature of a method: decodes the body of a call to arguments, and encodes the method's result.

use bytes::Bytes;
use oprc_types::catalog::{Method, Param};
use oprc_types::error::{Code, Problem};
use oprc_types::json::without_byte_order_mark;
use oprc_types::wire::PayloadForm;
use oprc_types::wit_types::NamedItems;
use wasmtime::component::Val;

use super::argument_memory::ArgumentMemory;
use super::error::ValueError;
use super::json_reader::{JsonReader, ValueKind, is_json};
use super::json_to_wit::{decode, object_members};
use super::json_to_wit_scalar::{VALUE_BYTES, bytes_val};
use super::path::ValuePath;
use super::wit_to_json::{EncodeError, base64_bytes, encode, list_bytes};
use super::wit_types::WitType;

/// The encoded result of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallOutput {
    /// The result. `None` if the method has none.
    pub payload: Option<Bytes>,
    /// The encoding of the payload.
    pub form: PayloadForm,
}

/// The parameter and result types of a method.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Signature {
    /// Name and type of each parameter, in order.
    pub(crate) params: NamedItems<(String, WitType)>,
    /// The type of the result. `None` if the method has no result.
    pub result: Option<WitType>,
}

impl Signature {
    /// Returns the method's entry in the catalog.
    pub(crate) fn describe(&self, name: &str, readonly: bool) -> Method {
        let params = self.params.iter().map(|(name, ty)| Param {
            name: name.clone(),
            ty: ty.to_string(),
        });
        let result = self
            .result
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default();
        Method {
            name: name.to_owned(),
            params: params.collect(),
            result,
            readonly,
        }
    }

    /// Returns whether the only parameter is a `list<u8>`, so that the body of a call may be the bytes themselves.
    pub(crate) fn accepts_raw_body(&self) -> bool {
        matches!(&*self.params, [(_, WitType::Bytes)])
    }

    /// Decodes the arguments in the body of a call. Counts each value in `memory` before it allocates it.
    ///
    /// # Errors
    /// `invalid` with the path, the expected type and the value that was found; `payload-too-large` past the limit of `memory`.
    pub(crate) fn decode_arguments(
        &self,
        payload: &[u8],
        form: PayloadForm,
        memory: &mut ArgumentMemory,
    ) -> Result<Vec<Val>, Problem> {
        let arguments = if form == PayloadForm::Raw {
            self.raw_arguments(payload, memory)
        } else {
            self.json_arguments(payload, memory)
        };
        match arguments {
            Ok(arguments) => Ok(arguments),
            Err(error) if memory.is_exceeded() => Err(Problem::new(
                Code::PayloadTooLarge,
                error.to_string(),
            )
            .hint(
                "send less at once, or raise memory_mib in the manifest and the memory of the host",
            )),
            Err(error) => Err(self.invalid(&error)),
        }
    }

    fn raw_arguments(
        &self,
        payload: &[u8],
        memory: &mut ArgumentMemory,
    ) -> Result<Vec<Val>, ValueError> {
        if !self.accepts_raw_body() {
            if payload.is_empty() {
                return self.arguments_without_body();
            }
            let detail = "a raw body needs a method whose only parameter is a list<u8>; send JSON";
            return Err(ValueError(detail.into()));
        }
        memory.reserve(payload.len().saturating_mul(VALUE_BYTES))?;
        Ok(vec![bytes_val(payload)])
    }

    fn json_arguments(
        &self,
        payload: &[u8],
        memory: &mut ArgumentMemory,
    ) -> Result<Vec<Val>, ValueError> {
        let text = std::str::from_utf8(without_byte_order_mark(payload));
        let text = text.map_err(|error| {
            ValueError(format!(
                "the body is not UTF-8 at byte {}",
                error.valid_up_to()
            ))
        })?;
        let mut reader = JsonReader::with_memory(text, memory);
        let arguments = match reader.peek_kind() {
            ValueKind::End => return self.arguments_without_body(),
            ValueKind::Object => object_members(&mut reader, &self.params, None, "parameter")?,
            ValueKind::Array => self.positional_arguments(&mut reader)?,
            _ => {
                let found = reader.describe_next();
                let expected = "the body must be a JSON object with the parameters by name, or an array in their order";
                return Err(ValueError(format!("{expected}, found {found}")));
            }
        };
        reader.finish()?;
        Ok(arguments)
    }

    /// Decodes an array of arguments. Options at its end may be absent.
    fn positional_arguments(&self, reader: &mut JsonReader<'_>) -> Result<Vec<Val>, ValueError> {
        reader.enter(b'[')?;
        reader.reserve(self.params.len() * VALUE_BYTES)?;
        let mut arguments = Vec::with_capacity(self.params.len());
        let mut first = true;
        while reader.next_item(&mut first, b']')? {
            let Some((name, ty)) = self.params.get(arguments.len()) else {
                let note = if self.params.len() == 1 {
                    "; a list as the only argument is written [[...]]"
                } else {
                    ""
                };
                let count = self.params.len();
                return Err(ValueError(format!(
                    "too many arguments, expected {count}{note}"
                )));
            };
            arguments.push(decode(reader, ty, &ValuePath::root(name))?);
        }
        for (name, ty) in &self.params[arguments.len()..] {
            arguments.push(absent_argument(name, ty)?);
        }
        Ok(arguments)
    }

    fn arguments_without_body(&self) -> Result<Vec<Val>, ValueError> {
        self.params
            .iter()
            .map(|(name, ty)| absent_argument(name, ty))
            .collect()
    }

    fn invalid(&self, error: &ValueError) -> Problem {
        let params: Vec<_> = self
            .params
            .iter()
            .map(|(name, ty)| format!("{name}: {ty}"))
            .collect();
        Problem::new(Code::Invalid, error.to_string())
            .hint(format!("the parameters are ({})", params.join(", ")))
    }

    /// Encodes the value that the method returned. If its type is a `result`, the output is its `ok` value.
    ///
    /// # Errors
    /// `function-error` with the method's own error, `trap` if the value has no JSON form, `payload-too-large` if
    /// its JSON exceeds `bytes_max`. The caller checks the size of a `list<u8>`.
    pub(crate) fn encode_result(
        &self,
        value: Option<&Val>,
        accept: PayloadForm,
        bytes_max: usize,
    ) -> Result<CallOutput, Problem> {
        let (value, ty) = match (value, self.result.as_ref()) {
            (Some(Val::Result(Ok(value))), Some(WitType::Result(ty, _))) => {
                (value.as_deref(), ty.as_deref())
            }
            (Some(Val::Result(Err(value))), Some(WitType::Result(_, ty))) => {
                return Err(encode_function_error(
                    value.as_deref(),
                    ty.as_deref(),
                    bytes_max,
                ));
            }
            other => other,
        };
        match (value, ty) {
            (None, None) => Ok(CallOutput {
                payload: None,
                form: PayloadForm::Json,
            }),
            (Some(Val::List(items)), Some(WitType::Bytes)) => match list_bytes(items) {
                Some(bytes) => Ok(bytes_output(bytes, accept)),
                None => Err(encode_problem(&EncodeError::Mismatch(
                    "result".into(),
                    WitType::Bytes.to_string(),
                ))),
            },
            (Some(value), Some(ty)) => Ok(CallOutput {
                payload: Some(to_json(value, ty, "result", bytes_max)?.into()),
                form: PayloadForm::Json,
            }),
            (_, ty) => {
                let ty = ty.map_or_else(|| "nothing".to_owned(), ToString::to_string);
                Err(encode_problem(&EncodeError::Mismatch("result".into(), ty)))
            }
        }
    }
}

/// Encodes a `list<u8>` result: the bytes themselves if the caller accepts them, otherwise base64 in JSON.
pub(crate) fn bytes_output(bytes: Vec<u8>, accept: PayloadForm) -> CallOutput {
    if accept == PayloadForm::Raw {
        return CallOutput {
            payload: Some(bytes.into()),
            form: PayloadForm::Raw,
        };
    }
    let mut text = Vec::with_capacity(bytes.len() / 3 * 4 + 6);
    base64_bytes(&bytes, &mut text);
    CallOutput {
        payload: Some(text.into()),
        form: PayloadForm::Json,
    }
}

/// The value of an argument that the call does not have. Only options may be absent.
fn absent_argument(name: &str, ty: &WitType) -> Result<Val, ValueError> {
    if ty.is_option() {
        Ok(Val::Option(None))
    } else {
        Err(ValueError(format!("{name}: missing, expected {ty}")))
    }
}

fn to_json(value: &Val, ty: &WitType, root: &str, bytes_max: usize) -> Result<Vec<u8>, Problem> {
    let mut out = Vec::new();
    match encode(value, ty, &mut out, &ValuePath::root(root), bytes_max) {
        Ok(()) => Ok(out),
        Err(EncodeError::TooLarge) => Err(too_large(
            &format!("the function's {root} has more than {bytes_max} bytes"),
            bytes_max,
        )),
        Err(error) => Err(encode_problem(&error)),
    }
}

fn encode_function_error(value: Option<&Val>, ty: Option<&WitType>, bytes_max: usize) -> Problem {
    let text = match (value, ty) {
        (Some(value), Some(ty)) => match to_json(value, ty, "error", bytes_max) {
            Ok(text) => text,
            Err(problem) => return problem,
        },
        _ => b"null".to_vec(),
    };
    function_error(String::from_utf8_lossy(&text).into_owned())
}

/// Returns the problem `function-error` for the function's own error, which is JSON text.
fn function_error(error: String) -> Problem {
    let mut problem = Problem::new(
        Code::FunctionError,
        "the function returned an error; nothing was written",
    );
    problem.error = error;
    problem
}

/// The problem for a generic handler's own error, whose JSON can have up to `bytes_max`. Other text becomes a JSON string.
pub(crate) fn handler_error(text: String, bytes_max: usize) -> Problem {
    let is_encoded = is_json(&text);
    // escapes can make it six times as large, so the check comes first
    let bytes = if is_encoded {
        text.len()
    } else {
        oprc_types::json::string_bytes(&text)
    };
    if bytes > bytes_max {
        return too_large(
            &format!("the function's error has {bytes} bytes"),
            bytes_max,
        );
    }
    if is_encoded {
        return function_error(text);
    }
    function_error(serde_json::Value::from(text).to_string())
}

/// The problem for output of the function that exceeds the limit of its class. `what` says what is too large.
pub fn too_large(what: &str, bytes_max: usize) -> Problem {
    Problem::new(
        Code::PayloadTooLarge,
        format!("{what}; the limit of the class is {bytes_max}"),
    )
    .hint("raise payload_kib in the manifest, or return less")
}

/// The problem for a result without a JSON form. The function is at fault, not the caller.
fn encode_problem(error: &EncodeError) -> Problem {
    match error {
        EncodeError::NotFinite(..) => Problem::new(Code::Trap, error.to_string()),
        EncodeError::TooLarge => Problem::new(Code::PayloadTooLarge, error.to_string()),
        EncodeError::Mismatch(..) => Problem::new(Code::Internal, error.to_string()),
    }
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
