//! Converts and validates the arguments, the result and the errors of a call. That counts for its
//! `cpu_ms`, and leaves the thread of the request if the value is large. The validation of a
//! large value ends when the call has no processor time left.

use std::sync::Arc;

use oprc_types::error::Execution;
use wasmtime::component::Val;

use super::functions::ExportedFunction;
use crate::instance::{INLINE_BYTES_MAX, StoreData, arguments_bytes_max, payload_bytes_max};
use crate::value::{ArgumentMemory, CallOutput, Signature, validate_within};

/// What each part of a WIT value counts for.
const PART_BYTES: usize = 4;

impl ExportedFunction {
    /// Decodes the arguments of the call, and counts their memory.
    ///
    /// # Errors
    /// Those of [`Signature::decode_arguments`] and [`StoreData::run_native`].
    pub(crate) async fn decode_arguments(
        &self,
        data: &mut StoreData,
    ) -> wasmtime::Result<Vec<Val>> {
        let payload = data.call.payload.clone();
        let bytes = payload.len();
        let form = data.call.form;
        let mut memory = ArgumentMemory::new(arguments_bytes_max(&data.call.limits));
        let decode = move |signature: &Signature| {
            let arguments = signature.decode_arguments(&payload, form, &mut memory);
            arguments.map(|arguments| (arguments, memory.reserved()))
        };

        let decoded = self.convert(data, bytes > INLINE_BYTES_MAX, decode).await?;
        let (arguments, reserved) =
            decoded.map_err(|problem| problem.public().with_execution(Execution::NotRun))?;
        data.memory.count_input(bytes + reserved)?;
        Ok(arguments)
    }

    /// Encodes what the function has returned.
    ///
    /// # Errors
    /// Those of [`Signature::encode_result`] and [`StoreData::run_native`].
    pub(super) async fn encode_result(
        &self,
        data: &mut StoreData,
        value: Option<Val>,
    ) -> wasmtime::Result<CallOutput> {
        let is_large = (value.as_ref()).is_some_and(|it| left_of(INLINE_BYTES_MAX, it).is_none());
        let accept = data.call.accept;
        let bytes_max = payload_bytes_max(&data.call);
        let encode =
            move |signature: &Signature| signature.encode_result(value.as_ref(), accept, bytes_max);
        Ok(self.convert(data, is_large, encode).await??)
    }

    /// Returns whether the function declares `error`, which is JSON text, as one of its own.
    ///
    /// # Errors
    /// Those of [`StoreData::run_native`].
    pub(crate) async fn declares_error(
        &self,
        data: &mut StoreData,
        error: String,
    ) -> wasmtime::Result<bool> {
        let is_large = error.len() > INLINE_BYTES_MAX;
        let declares = move |signature: &Signature| signature.declares_error(&error);
        self.convert(data, is_large, declares).await
    }

    async fn convert<T: Send + 'static>(
        &self,
        data: &mut StoreData,
        is_large: bool,
        work: impl FnOnce(&Signature) -> T + Send + 'static,
    ) -> wasmtime::Result<T> {
        if !is_large {
            return Ok(work(&self.signature));
        }
        let signature = Arc::clone(&self.signature);
        // After this time, `run_native` returns `cpu-limit` in place of the output.
        let time = data.execution_time.left(&data.call);
        let work = move || validate_within(time, || work(&signature));
        // boxed, so that the futures of other calls stay small
        let (output, _) = Box::pin(data.run_native(0, work)).await?;
        Ok(output)
    }
}

/// Subtracts the size of `value` from `bytes`. None as soon as it exceeds them.
fn left_of(bytes: usize, value: &Val) -> Option<usize> {
    let bytes = bytes.checked_sub(PART_BYTES)?;
    match value {
        Val::String(text) => bytes.checked_sub(text.len()),
        Val::List(items) | Val::Tuple(items) => items.iter().try_fold(bytes, left_of),
        Val::Record(fields) => fields.iter().map(|(_, it)| it).try_fold(bytes, left_of),
        Val::Option(Some(inner))
        | Val::Variant(_, Some(inner))
        | Val::Result(Ok(Some(inner)) | Err(Some(inner))) => left_of(bytes, inner),
        _ => Some(bytes),
    }
}
