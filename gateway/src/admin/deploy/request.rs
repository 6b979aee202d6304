//! The body of a deployment: the component alone, or a multipart form with the component and the
//! manifest.

use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::multipart::{Field, MultipartError};
use axum::extract::{FromRequest as _, Multipart, Request};
use axum::http::StatusCode;
use futures::{Stream, TryStreamExt as _};
use http_body_util::Limited;
use oprc_types::id::ClassName;
use oprc_types::limits::{COMPONENT_BYTES_MAX, KIB, MANIFEST_BYTES_MAX};
use oprc_types::manifest::Manifest;
use utoipa::ToSchema;

use super::component::Component;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{OCTETS, Octets, aborted, content_type, too_large};

/// Maximum size of a multipart body, with an allowance for boundaries and the headers of parts.
const FORM_BYTES_MAX: usize = COMPONENT_BYTES_MAX + MANIFEST_BYTES_MAX + 64 * KIB;

const FORM_HINT: &str =
    "send a part named component, and optionally one named manifest: curl -F component=@FILE.wasm";

/// A component with its manifest.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only the OpenAPI document uses this type")]
pub(super) struct DeployForm {
    component: Octets,
    /// The text of `oprc.toml`.
    manifest: Option<String>,
}

/// Reads the body of a deployment of `class`. `in_query` is the manifest that the query has.
///
/// # Errors
/// `invalid` for the form or the manifest; those of [`Component::receive`].
pub(super) async fn read_body(
    context: &Context,
    class: &ClassName,
    in_query: Option<Manifest>,
    request: Request,
) -> Result<(Component, Manifest)> {
    match content_type(request.headers()).as_str() {
        "multipart/form-data" if in_query.is_some() => {
            let error = ApiError::invalid("a multipart body excludes settings in the query");
            Err(error.hint("put all settings into the part named manifest"))
        }
        "multipart/form-data" => read_form(context, class, request).await,
        // the last type is curl's default; the host checks the content in any case
        "application/wasm" | OCTETS | "" | "application/x-www-form-urlencoded" => {
            let manifest = Manifest::select(vec![in_query.unwrap_or_default()], class)?;
            check_declared_size(&request, COMPONENT_BYTES_MAX)?;
            let pieces = request.into_body().into_data_stream();
            let component = receive(context, pieces.map_err(|error| aborted(&error))).await?;
            Ok((component, manifest))
        }
        other => {
            let supported = "application/wasm, multipart/form-data";
            Err(ApiError::unsupported_media_type(other, supported))
        }
    }
}

/// Reads a body with the part `component` and optionally the part `manifest`, in any order.
async fn read_form(
    context: &Context,
    class: &ClassName,
    request: Request,
) -> Result<(Component, Manifest)> {
    check_declared_size(&request, FORM_BYTES_MAX)?;
    let request = request.map(|body| Body::new(Limited::new(body, FORM_BYTES_MAX)));
    let form = Multipart::from_request(request, &()).await;
    let mut form = form.map_err(|rejection| ApiError::invalid(rejection.body_text()))?;
    let mut component = None;
    let mut manifest = None;
    while let Some(part) = form.next_field().await? {
        match part.name().unwrap_or_default() {
            "component" if component.is_none() => {
                component = Some(receive(context, part.err_into()).await?);
            }
            "manifest" if manifest.is_none() => {
                manifest = Some(Manifest::select(read_manifest(part).await?, class)?);
            }
            name => {
                let detail = format!("unknown or repeated part {name:?}");
                return Err(ApiError::invalid(detail).hint(FORM_HINT));
            }
        }
    }
    let missing = || ApiError::invalid("the multipart body has no part named component");
    let component = component.ok_or_else(|| missing().hint(FORM_HINT))?;
    Ok((component, manifest.unwrap_or_default()))
}

async fn read_manifest(mut part: Field<'_>) -> Result<Vec<Manifest>> {
    let mut bytes = Vec::new();
    while let Some(piece) = part.chunk().await? {
        if bytes.len() + piece.len() > MANIFEST_BYTES_MAX {
            return Err(too_large(MANIFEST_BYTES_MAX));
        }
        bytes.extend_from_slice(&piece);
    }
    let text =
        str::from_utf8(&bytes).map_err(|_| ApiError::invalid("the manifest is not UTF-8"))?;
    Ok(Manifest::parse_all(text)?)
}

async fn receive(
    context: &Context,
    pieces: impl Stream<Item = Result<Bytes>>,
) -> Result<Component> {
    let pause_max = Duration::from_millis(context.state.config.body_ms);
    Component::receive(pieces, &context.state.limits.body_memory, pause_max).await
}

/// Rejects a body with a too large `Content-Length` before reading it.
fn check_declared_size(request: &Request, bytes_max: usize) -> Result<()> {
    if request.body().size_hint().lower() > bytes_max as u64 {
        return Err(too_large(COMPONENT_BYTES_MAX));
    }
    Ok(())
}

impl From<MultipartError> for ApiError {
    fn from(error: MultipartError) -> Self {
        match error.status() {
            StatusCode::PAYLOAD_TOO_LARGE => too_large(FORM_BYTES_MAX),
            _ => Self::invalid(format!("invalid multipart body: {}", error.body_text())),
        }
    }
}
