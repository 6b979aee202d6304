//! `/openapi.json` and `/classes/{class}/openapi.json`: the OpenAPI documents.

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use oprc_types::catalog::Class;
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use oprc_types::wit_types::WitType;
use tokio::task::spawn_blocking;

use super::class_document::class_document;
use super::gateway_document::Document;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{JSON, Json, Path, bytes};

/// Maximum size of all method signatures of a class.
const SIGNATURES_BYTES_MAX: usize = 256 * 1024;
/// Maximum of types and cases in these signatures, as written out. Each needs up to 4 KiB while the
/// document is built.
const TYPE_PARTS_MAX: usize = 20_000;

/// Read this document
#[utoipa::path(get, path = "/openapi.json", operation_id = "document",
    responses((status = 200, description = "The document.", body = Object)))]
pub(crate) async fn of_gateway(State(document): State<Document>) -> Response {
    bytes(JSON, document.0)
}

/// Read the OpenAPI document of a class
///
/// It has the types of the methods of the deployed version.
#[utoipa::path(get, path = "/api/v1/classes/{class}/openapi.json", operation_id = "documentClass",
    responses((status = 200, description = "The document.", body = Object)))]
pub(crate) async fn of_class(
    context: Context,
    State(gateway): State<Document>,
    Path(name): Path<ClassName>,
) -> Result<Response> {
    let (_, class) = context.find_class(&name).await?;
    // for a large class this takes a good part of a second
    let built = spawn_blocking(move || {
        check_size(&class)?;
        let gateway = serde_json::from_slice(&gateway.0).unwrap_or_default();
        Ok(Json(class_document(&gateway, &class)).into_response())
    });
    built
        .await
        .map_err(|error| ApiError::new(Code::Internal, error.to_string()))?
}

/// Rejects a class whose document would be too large.
pub(crate) fn check_size(class: &Class) -> Result<()> {
    let check = |size: usize, size_max: usize, unit: &str| {
        if size <= size_max {
            return Ok(());
        }
        let detail = format!(
            "the method signatures of class {} have {size} {unit}; the limit is {size_max}",
            class.name
        );
        Err(ApiError::new(Code::PayloadTooLarge, detail)
            .hint("use GET /api/v1/classes/CLASS, which returns the methods with their types"))
    };
    let bytes = class.methods.iter().map(|method| method.signature().len());
    check(bytes.sum(), SIGNATURES_BYTES_MAX, "bytes")?;
    let types = class.methods.iter().flat_map(|method| {
        let params = method.params.iter().map(|param| &param.ty);
        params.chain(Some(&method.result).filter(|result| !result.is_empty()))
    });
    let parts = types.map(|text| WitType::parse(text).map_or(1, |ty| count_parts(&ty)));
    check(parts.sum(), TYPE_PARTS_MAX, "types and cases")
}

/// The number of types in `ty`, and of cases of its variants and results. Each becomes a schema.
fn count_parts(ty: &WitType) -> usize {
    let case = |payload: Option<&WitType>| 1 + payload.map_or(0, count_parts);
    1 + match ty {
        WitType::List(inner) | WitType::Option(inner) => count_parts(inner),
        WitType::Record(fields) => fields.iter().map(|(_, ty)| count_parts(ty)).sum(),
        WitType::Tuple(types) => types.iter().map(count_parts).sum(),
        WitType::Variant(cases) => cases.iter().map(|(_, ty)| case(ty.as_ref())).sum(),
        WitType::Result(ok, err) => case(ok.as_deref()) + case(err.as_deref()),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::catalog::{Method, Param};

    fn class_with(methods: usize, param: &str, result: &str) -> Class {
        let method = Method {
            name: "m".into(),
            params: vec![Param {
                name: "a".into(),
                ty: param.into(),
            }],
            result: result.into(),
            readonly: false,
            doc: String::new(),
        };
        Class {
            methods: vec![method; methods],
            ..Class::default()
        }
    }

    #[test]
    fn document_of_a_class_with_too_many_type_parts_is_rejected() {
        let ten_parts = "tuple<result, list<variant { a, b(option<u8>) }>>";
        let mut class = class_with(
            TYPE_PARTS_MAX / 10,
            "record { a: u8, b: u8, c: u8, d: u8, e: u8, f: u8, g: u8, h: u8, i: u8 }",
            "",
        );
        class.methods[0].params[0].ty = ten_parts.into();
        assert!(check_size(&class).is_ok());
        class.methods[0].result = "u8".into();
        let error = check_size(&class).unwrap_err();
        assert_eq!(error.problem().kind(), Code::PayloadTooLarge);
        assert!(error.problem().detail.contains("20001 types"));
    }

    /// A component of 4 KB can declare this. Its document took 750 MB.
    #[test]
    fn document_of_many_empty_results_is_rejected() {
        let ty = format!("tuple<{}>", ["result"; 60].join(", "));
        let error = check_size(&class_with(500, &ty, "")).unwrap_err();
        assert!(error.problem().detail.contains("90500 types"));
    }

    #[test]
    fn document_of_a_class_with_too_large_signatures_is_rejected() {
        let class = |bytes: usize| {
            let method = Method {
                name: "m".into(),
                result: "x".into(),
                ..Method::default()
            };
            let result = "x".repeat(bytes - method.signature().len() + 1);
            Class {
                methods: vec![Method { result, ..method }],
                ..Class::default()
            }
        };
        assert!(check_size(&class(SIGNATURES_BYTES_MAX)).is_ok());
        let error = check_size(&class(SIGNATURES_BYTES_MAX + 1)).unwrap_err();
        assert_eq!(error.problem().kind(), Code::PayloadTooLarge);
    }
}
