//! Serves the static files of a class from its stored component, without an instance.
//!
//! A response carries the first chunk of its file, and the gateway reads the others from the
//! component by their position. So a download has no state here, no limit of a call applies to it,
//! and it continues through a deployment.
//!
//! A page and its scripts must fit each other, but a canary is chosen for each request. Therefore
//! a canary only adds files to those of the main version. For the same reason, a page that was
//! opened before a deployment still gets the hashed files of its version.

mod hashed_names;
mod response;

use std::sync::Arc;

use oprc_types::catalog::{AssetSettings, CallTarget, HTTP_HANDLER_METHOD, HttpSettings};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest, MethodName};
use oprc_types::limits::COMPONENT_CHUNK_BYTES;
use oprc_types::wire::{AssetRest, HandleHttp, HttpResponse};
use oprc_wasm::{Asset, Assets};
use percent_encoding::percent_decode_str;
use tokio::time::Instant;

use self::hashed_names::may_be_hashed;
use self::response::{FileResponse, is_navigation, redirect_to_folder, vary_by_navigation};
use super::checks::known_class;
use crate::components::class_registry::find_class;
use crate::executor::TurnExecutor;
use crate::turn::object_location::check_class;

/// The file that answers for its folder.
const INDEX: &str = "index.html";
/// How many of the replaced versions still serve their hashed files.
const EARLIER_VERSIONS: usize = 5;

/// The files that can answer one request.
pub(super) struct AssetLookup<'a> {
    turns: &'a TurnExecutor,
    request: &'a HandleHttp,
    /// That of the main version is first.
    folders: Vec<Folder>,
    /// Whether the version that serves the request has an HTTP handler.
    pub(super) has_handler: bool,
}

/// The files of one version of a class.
struct Folder {
    component: Digest,
    assets: Arc<Assets>,
    settings: AssetSettings,
    /// See [`hides_fallback`].
    hides_fallback: bool,
}

impl Folder {
    fn get(&self, path: &str) -> Option<&Asset> {
        self.assets.get(&self.settings.folder, path)
    }
}

impl<'a> AssetLookup<'a> {
    /// Loads the lists of files. Returns `None` unless the request is a GET or HEAD for a class
    /// with assets.
    ///
    /// # Errors
    /// `not-found` for the class, `suspended`, and those of loading its component.
    pub(super) async fn new(
        turns: &'a TurnExecutor,
        request: &'a HandleHttp,
        deadline: Instant,
    ) -> Result<Option<Self>, Problem> {
        if !matches!(request.method.as_str(), "GET" | "HEAD") {
            return Ok(None);
        }
        let name = known_class(turns, &request.class, request.revision, deadline).await?;
        let has_assets = find_class(&turns.locator.catalog(), &name)?
            .variants()
            .any(|version| version.settings.assets().is_some());
        if !has_assets {
            return Ok(None);
        }
        Box::pin(Self::load(turns, request, &name)).await.map(Some)
    }

    async fn load(
        turns: &'a TurnExecutor,
        request: &'a HandleHttp,
        name: &ClassName,
    ) -> Result<Self, Problem> {
        let view = turns.locator.catalog();
        let main = find_class(&view, name)?;
        check_class(request.class_id, main.id)?;
        view.check_method(name, &MethodName::parse(HTTP_HANDLER_METHOD)?)?;

        let serving = main.serving(CallTarget::Function(&request.invocation));
        let mut folders = Vec::new();
        for version in main.variants() {
            // Only the canary's percentage of the visitors gets its pages. Any request can be for
            // a script of such a page.
            let is_visible = [main.version, serving.version].contains(&version.version)
                || !is_navigation(request);
            if is_visible
                && let Some(http) = &version.settings.http
                && let Some(settings) = &http.assets
            {
                let component = Digest::from_bytes(&version.digest)?;
                folders.push(Folder {
                    component,
                    assets: turns.classes.assets(component).await?,
                    settings: settings.clone(),
                    hides_fallback: hides_fallback(http, settings, request),
                });
            }
        }

        let serving = turns.classes.get_or_load(name, serving).await?;
        Ok(Self {
            turns,
            request,
            folders,
            has_handler: serving.has_http_handler(),
        })
    }

    /// Responds with the file or folder that the request names; `None` if there is none.
    ///
    /// # Errors
    /// `unavailable` if no host can read the component.
    pub(super) async fn named_file(&self) -> Result<Option<HttpResponse>, Problem> {
        let Some(path) = file_path(&self.request.path) else {
            return Ok(None);
        };
        let page = format!("{path}.html");
        for folder in &self.folders {
            for path in [&path, &page] {
                if let Some(asset) = folder.get(path) {
                    return self.respond(folder, path, asset).await.map(Some);
                }
            }
            if folder.get(&format!("{path}/{INDEX}")).is_some() {
                return Ok(Some(redirect_to_folder(self.request)));
            }
        }
        if !may_be_hashed(&path) {
            return Ok(None);
        }
        Box::pin(self.earlier_file(&path)).await
    }

    /// Responds with a file of one of the last versions. A file that needed a token then does not
    /// become public by a later version.
    async fn earlier_file(&self, path: &str) -> Result<Option<HttpResponse>, Problem> {
        let classes = &self.turns.classes;
        let name = ClassName::parse(&self.request.class)?;
        let requested = self.request.path.split('?').next().unwrap_or_default();
        let is_end_user = self.request.admission().is_end_user();

        let versions = classes.odgm.catalog().stored_versions(&name);
        for version in versions.iter().rev().take(EARLIER_VERSIONS + 1) {
            let Some(http) = &version.settings.http else {
                continue;
            };
            let is_allowed = !is_end_user || http.is_public(requested);
            let Some(settings) = http.assets.as_ref().filter(|_| is_allowed) else {
                continue;
            };
            let component = Digest::from_bytes(&version.digest)?;
            let folder = Folder {
                component,
                assets: classes.assets(component).await?,
                settings: settings.clone(),
                hides_fallback: true,
            };
            if let Some(asset) = folder.get(path) {
                return self.respond(&folder, path, asset).await.map(Some);
            }
        }
        Ok(None)
    }

    /// Responds with the fallback page; `None` if the class has none, or the request is not for a
    /// page.
    ///
    /// # Errors
    /// As [`Self::named_file`].
    pub(super) async fn fallback(&self) -> Result<Option<HttpResponse>, Problem> {
        if !is_navigation(self.request) {
            return Ok(None);
        }
        for folder in &self.folders {
            if let Some(path) = &folder.settings.fallback
                && !folder.hides_fallback
                && let Some(asset) = folder.get(path)
            {
                let mut response = self.respond(folder, path, asset).await?;
                response.headers.push(vary_by_navigation());
                return Ok(Some(response));
            }
        }
        Ok(None)
    }

    /// The problem of a request that nothing answers.
    pub(super) fn not_found(&self) -> Problem {
        let class = &self.request.class;
        let detail = format!("class {class} has no asset with this path, and no HTTP handler");
        Problem::not_run(Code::NotFound, detail).public()
    }

    async fn respond(
        &self,
        folder: &Folder,
        path: &str,
        asset: &Asset,
    ) -> Result<HttpResponse, Problem> {
        let FileResponse { mut head, body } = FileResponse::new(self.request, path, asset);
        if body.is_empty() || self.request.method == "HEAD" {
            return Ok(head);
        }

        let classes = &self.turns.classes;
        let first_end = body.end.min(body.start + COMPONENT_CHUNK_BYTES as u64);
        let store = classes.runtime.components();
        let read = || store.read_range(folder.component, body.start..first_end);
        head.body = classes
            .fetcher
            .read_or_fetch(folder.component, read)
            .await?;
        if first_end < body.end {
            head.asset_rest = Some(Box::new(AssetRest {
                node: classes.odgm.node_id().0,
                component: folder.component.as_bytes().to_vec().into(),
                start: first_end,
                end: body.end,
            }));
        }
        Ok(head)
    }
}

/// Whether the path of a request is public, and the fallback page is not. Otherwise the 404 of a
/// public webhook would give a private page to anyone.
fn hides_fallback(http: &HttpSettings, assets: &AssetSettings, request: &HandleHttp) -> bool {
    let requested = request.path.split('?').next().unwrap_or_default();
    assets.fallback.as_ref().is_some_and(|page| {
        let file = format!("/{page}");
        let folder = file.strip_suffix(INDEX).filter(|rest| rest.ends_with('/'));
        let is_public = http.is_public(&file) || folder.is_some_and(|path| http.is_public(path));
        http.is_public(requested) && !is_public
    })
}

/// The file that a path with a query names. Dot segments are not resolved and so match nothing:
/// the gateway has decided by the literal path whether the request needs a token.
fn file_path(path_and_query: &str) -> Option<String> {
    let path = path_and_query.split('?').next()?;
    let index = if path.ends_with('/') { INDEX } else { "" };
    let decoded = percent_decode_str(path.strip_prefix('/')?).decode_utf8();
    Some(decoded.ok()?.into_owned() + index)
}
