//! The signature of a method: decodes the body of a call to arguments, and encodes the method's
//! result.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_types::catalog::{Method, Param};
use oprc_types::error::{Code, Problem};
use oprc_types::json::without_byte_order_mark;
use oprc_types::wire::PayloadForm;
use oprc_types::wit_types::{NamedItems, abbreviate_json};
use wasmtime::component::Val;

use super::json_text::{ValueError, describe, for_each_child, is_json};
use super::json_to_wit::{
    ArgumentMemory, absent, bytes_value, decode, decode_members, list_fields,
};
use super::path::ValuePath;
use super::wit_to_json::{encode, list_bytes};
use super::wit_types::WitType;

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
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Signature {
    /// Name and type of each parameter, in order.
    pub(crate) params: NamedItems<(String, WitType)>,
    /// The type of the result. `None` if the method has no result.
    pub result: Option<WitType>,
}

impl Signature {
    /// Returns the method's entry in the catalog.
    pub(crate) fn describe(&self, name: &str) -> Method {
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
            ..Method::default()
        }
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
            let hint = format!("the parameters are ({})", list_fields(&self.params));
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
        let mut arguments = Vec::new();
        match json.trim_ascii().as_bytes().first() {
            None => {}
            Some(b'{') => return decode_members(json, &self.params, None, memory),
            Some(b'[') => for_each_child(json, |_, argument| {
                let param = self.params.get(arguments.len());
                let (name, ty) = param.ok_or_else(|| too_many_arguments(self.params.len()))?;
                arguments.push(decode(argument, ty, &ValuePath::root(name), memory)?);
                Ok(())
            })?,
            Some(_) => {
                let found = describe(json.trim_ascii());
                let expected = "the body must be a JSON object with the parameters by name, or an array in their order";
                return Err(ValueError(format!("{expected}, found {found}")));
            }
        }
        for (name, ty) in &self.params[arguments.len()..] {
            arguments.push(absent(ty, &ValuePath::root(name))?);
        }
        Ok(arguments)
    }

    /// Encodes the value that the method returned. If its type is a `result`, the output is its
    /// `ok` value.
    ///
    /// # Errors
    /// `function-error` with the method's own error, `trap` if the value has no JSON form,
    /// `payload-too-large` if its JSON exceeds `bytes_max`. The caller checks the size of a
    /// `list<u8>`.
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
                    Some((value, ty)) => to_json(value, ty, "error", bytes_max)?,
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
        let json = output.map(|(value, ty)| to_json(value, ty, "result", bytes_max));
        Ok(CallOutput {
            payload: json.transpose()?.map(Bytes::from),
            form: PayloadForm::Json,
        })
    }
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
            &format!("the function's {root} has more than {bytes_max} bytes"),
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
        format!("the function returned an error{NOTHING_WRITTEN}"),
    );
    problem.error = error;
    problem
}

/// The problem for a generic handler's own error, whose JSON can have up to `bytes_max`. Other text
/// becomes a JSON string.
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
