//! The body of a deployment: one component alone, or a multipart form with the manifest and the
//! components.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::multipart::{Field, MultipartError};
use axum::extract::{FromRequest as _, Multipart, Request};
use axum::http::StatusCode;
use futures::{Stream, TryStreamExt as _, stream};
use http_body_util::Limited;
use oprc_types::access::Action;
use oprc_types::catalog::EMPTY_COMPONENT;
use oprc_types::id::ClassName;
use oprc_types::limits::{COMPONENT_BYTES_MAX, KIB, MANIFEST_BYTES_MAX};
use oprc_types::manifest::Manifest;
use utoipa::ToSchema;

use super::component::Component;
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{OCTETS, Octets, aborted, content_type, too_large};

/// Maximum size of a multipart body, with an allowance for boundaries and the headers of parts.
const FORM_BYTES_MAX: usize = COMPONENT_BYTES_MAX + MANIFEST_BYTES_MAX + 64 * KIB;

/// Maximum size of a multipart body with the components of several classes.
const PROJECT_BYTES_MAX: usize = 4 * COMPONENT_BYTES_MAX;

const FORM_HINT: &str = "send the manifest, if there is one, and then each component: \
                         curl -F manifest=@oprc.toml -F component=@FILE.wasm";

/// A manifest with its components.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only the OpenAPI document uses this type")]
pub(super) struct DeployForm {
    /// The text of `oprc.toml`. Unless the URL names a class, it must be the first part. Without
    /// it, a deployed class keeps the settings of its last manifest.
    manifest: Option<String>,
    /// If the classes have several components, there is a part for each. Its file name is the value
    /// of `component` in the manifest, or the end of that path. A class with only external
    /// functions needs none.
    component: Option<Octets>,
}

/// What the body of a deployment contains.
pub(super) struct Upload {
    pub(super) components: Vec<Component>,
    /// At least one.
    pub(super) classes: Vec<UploadedClass>,
    /// If false, the manifests of `classes` are the default one.
    pub(super) has_manifest: bool,
}

pub(super) struct UploadedClass {
    pub(super) name: ClassName,
    pub(super) manifest: Manifest,
    /// SHA-256 of its component.
    pub(super) digest: Bytes,
}

/// Reads the body of a deployment of `class`, or by default of all classes of the manifest.
/// No component is buffered before the caller's permission for all classes is checked.
///
/// # Errors
/// `invalid` for the form or the manifest; `denied`; those of [`Component::receive`].
pub(super) async fn read_body(
    context: &Context,
    class: Option<&ClassName>,
    request: Request,
) -> Result<Upload> {
    match content_type(request.headers()).as_str() {
        "multipart/form-data" => read_form(context, class, request).await,
        // the last type is curl's default; the host checks the content in any case
        "application/wasm" | OCTETS | "" | "application/x-www-form-urlencoded" => {
            let classes = select(context, vec![Manifest::default()], class)?;
            check_declared_size(&request, COMPONENT_BYTES_MAX)?;
            let pieces = request.into_body().into_data_stream();
            let component = receive(context, pieces.map_err(|error| aborted(&error))).await?;
            assign(classes, vec![(PathBuf::new(), component)], false)
        }
        other => {
            let supported = "application/wasm, multipart/form-data";
            Err(ApiError::unsupported_media_type(other, supported))
        }
    }
}

async fn read_form(
    context: &Context,
    class: Option<&ClassName>,
    request: Request,
) -> Result<Upload> {
    let bytes_max = class.map_or(PROJECT_BYTES_MAX, |_| FORM_BYTES_MAX);
    check_declared_size(&request, bytes_max)?;
    let request = request.map(|body| Body::new(Limited::new(body, bytes_max)));
    let form = Multipart::from_request(request, &()).await;
    let mut form = form.map_err(|rejection| ApiError::invalid(rejection.body_text()))?;

    let mut classes = select(context, vec![Manifest::default()], class);
    let mut has_manifest = false;
    let mut files = Vec::new();
    while let Some(part) = form.next_field().await? {
        match (part.name().unwrap_or_default(), &classes) {
            ("manifest", _) if !has_manifest => {
                classes = Ok(select(context, read_manifest(part).await?, class)?);
                has_manifest = true;
            }
            ("component", Err(_)) => break,
            ("component", Ok(classes)) if files.len() < component_paths(classes).len() => {
                let name = PathBuf::from(part.file_name().unwrap_or_default());
                files.push((name, receive(context, part.err_into()).await?));
            }
            (name, _) => {
                let detail = format!("unknown or repeated part {name:?}");
                return Err(ApiError::invalid(detail).hint(FORM_HINT));
            }
        }
    }

    let classes = classes?;
    let paths = component_paths(&classes);
    for (_, manifest) in &classes {
        let path = component_path(manifest);
        let is_given = files
            .iter()
            .any(|(file, _)| is_component(file, path, &paths));
        if !is_given && !manifest.needs_component() {
            let pieces = stream::iter([Ok(Bytes::from_static(EMPTY_COMPONENT))]);
            files.push((path.to_owned(), receive(context, pieces).await?));
        }
    }
    assign(classes, files, has_manifest)
}

/// The classes to deploy: `class`, or all of `manifests`. The caller must be allowed to.
fn select(
    context: &Context,
    manifests: Vec<Manifest>,
    class: Option<&ClassName>,
) -> Result<Vec<(ClassName, Manifest)>> {
    let manifests = match class {
        Some(class) => vec![Manifest::select(manifests, class)?],
        None => manifests,
    };
    let mut classes = Vec::new();
    for manifest in manifests {
        let Some(name) = class.or(manifest.name.as_ref()).cloned() else {
            let detail = "neither the URL nor a manifest before the component names a class";
            return Err(ApiError::invalid(detail).hint(FORM_HINT));
        };
        context.check(Permission::InClass(Action::Deploy, &name))?;
        classes.push((name, manifest));
    }
    Ok(classes)
}

fn component_path(manifest: &Manifest) -> &Path {
    manifest.component.as_deref().unwrap_or(Path::new(""))
}

fn component_paths(classes: &[(ClassName, Manifest)]) -> BTreeSet<PathBuf> {
    let paths = classes.iter().map(|(_, manifest)| component_path(manifest));
    paths.map(Path::to_owned).collect()
}

/// Whether an uploaded file is the component at `path`, which is one of `all`. Browsers and curl
/// send only the last part of a path, which counts unless it is ambiguous.
fn is_component(file: &Path, path: &Path, all: &BTreeSet<PathBuf>) -> bool {
    all.len() == 1
        || file == path
        || all
            .iter()
            .filter(|it| it.ends_with(file))
            .map(PathBuf::as_path)
            .eq([path])
}

/// Gives each class its component.
fn assign(
    classes: Vec<(ClassName, Manifest)>,
    files: Vec<(PathBuf, Component)>,
    has_manifest: bool,
) -> Result<Upload> {
    let paths = component_paths(&classes);
    let mut assigned = Vec::new();
    for (name, manifest) in classes {
        let path = component_path(&manifest);
        let Some((_, component)) = files
            .iter()
            .find(|(file, _)| is_component(file, path, &paths))
        else {
            let detail = format!(
                "the multipart body has no part named component with the file of class {name}"
            );
            return Err(ApiError::invalid(detail).hint(FORM_HINT));
        };
        let digest = component.digest.clone();
        assigned.push(UploadedClass {
            name,
            manifest,
            digest,
        });
    }
    Ok(Upload {
        components: files.into_iter().map(|(_, component)| component).collect(),
        classes: assigned,
        has_manifest,
    })
}

async fn read_manifest(mut part: Field<'_>) -> Result<Vec<Manifest>> {
    let mut bytes = Vec::new();
    while let Some(piece) = part.chunk().await? {
        if bytes.len() + piece.len() > MANIFEST_BYTES_MAX {
            return Err(too_large(MANIFEST_BYTES_MAX));
        }
        bytes.extend_from_slice(&piece);
    }
    let text = oprc_text::decode(&bytes)
        .map_err(|error| ApiError::invalid(format!("cannot read the manifest: {error}")))?;
    Ok(Manifest::parse_all(&text)?)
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
        return Err(too_large(bytes_max));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_name_selects_a_component_unless_it_is_ambiguous() {
        let all = ["a/app.wasm", "b/app.wasm", "c/mail.wasm"]
            .map(PathBuf::from)
            .into();
        let fits = |file: &str, path: &str| is_component(Path::new(file), Path::new(path), &all);
        assert!(fits("mail.wasm", "c/mail.wasm") && fits("a/app.wasm", "a/app.wasm"));
        for file in ["app.wasm", "b/app.wasm", "mail.wasm", ""] {
            assert!(!fits(file, "a/app.wasm"), "{file}");
        }
    }
}
