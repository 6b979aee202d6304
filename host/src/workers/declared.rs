//! Tells a worker which external names a class has, so that it can report a wrong one at its start.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use oprc_mesh::{ClientQuery, ClientReply, Mesh, MeshError, QueryHandler, QueryServer};
use oprc_types::error::{Code, Problem, excerpt};
use serde_json::json;

use super::protocol;

struct DeclaredNames(Mesh);

/// Answers `oprc/declared/CLASS` until the result is dropped.
pub(crate) async fn serve_declared_names(mesh: &Mesh) -> Result<QueryServer, MeshError> {
    let handler = Arc::new(DeclaredNames(mesh.clone()));
    mesh.serve_queries("oprc/declared/*", handler).await
}

impl QueryHandler for DeclaredNames {
    fn handle(&self, question: ClientQuery) -> BoxFuture<'static, ClientReply> {
        let name = question.key.rsplit('/').next().unwrap_or_default();
        let catalog = self.0.directory().catalog();
        let document = catalog.class(name).map(|class| {
            let names: BTreeSet<_> = class
                .variants()
                .flat_map(|it| &it.settings.external)
                .collect();
            json!({ "names": names }).to_string().into()
        });

        let missing = || {
            Problem::new(
                Code::NotFound,
                format!("there is no class {}", excerpt(name)),
            )
        };
        let reply = protocol::reply(document.ok_or_else(missing));
        Box::pin(std::future::ready(reply))
    }

    fn reject(&self, _key: &str, problem: Problem) -> ClientReply {
        protocol::reply(Err(problem))
    }
}
