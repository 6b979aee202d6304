//! Deployment and inspection of classes.

use oprc_types::error::Code;
use oprc_types::limits::LIMIT_SETTINGS;
use serde_json::json;

use crate::http::router::Verb::{Delete, Get, Post, Put};
use crate::openapi::operation::{Operation, json_content, schema};
use crate::openapi::responses::{ANY_REQUEST, FORWARDED, TIMEOUT, no_content, openapi_content};

const CLASS: &str = "/api/v1/classes/{class}";

const READ_ONLY: &str = "/api/v1/classes/{class}/read-only";
const QUARANTINE: &str = "/api/v1/classes/{class}/quarantine/{method}";

const DEPLOY: &str = "The body is either the component, with the manifest's settings in the query, or a \
    multipart body with the component and the manifest.\n\n\
    With `canary`, the version serves only a percentage of the class's objects until it is promoted or rolled \
    back. Until then, deployments without `canary` are rejected.";

/// Errors of deployments, in addition to [`ANY_REQUEST`] and [`FORWARDED`].
const DEPLOYMENT: &[Code] = &[
    Code::NotFound,
    Code::Conflict,
    Code::PayloadTooLarge,
    Code::InvalidComponent,
];

pub(super) fn operations() -> Vec<Operation> {
    let suspensions = [
        (
            Put,
            READ_ONLY,
            "beginReadOnly",
            "Refuse writes and methods that may write",
        ),
        (Delete, READ_ONLY, "endReadOnly", "Permit writes again"),
        (
            Put,
            QUARANTINE,
            "quarantineMethod",
            "Refuse the calls of a method",
        ),
        (
            Delete,
            QUARANTINE,
            "releaseMethod",
            "Permit the calls of a quarantined method again",
        ),
    ];
    let suspensions = suspensions.map(|(verb, path, id, summary)| {
        operation(verb, path, id, summary)
            .response(204, "The change has taken effect.", no_content(), &[])
            .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound, Code::Conflict]])
    });
    class_operations()
        .into_iter()
        .chain(version_operations())
        .chain([class_document()])
        .chain(suspensions)
        .collect()
}

fn class_operations() -> Vec<Operation> {
    let statistics = "Read the calls, errors and durations of a class's methods in the last hour";
    let remove = "Remove a class; its objects remain unless `purge` is set";
    vec![
        operation(
            Get,
            "/api/v1/classes",
            "listClasses",
            "List classes, ordered by name",
        )
        .parameters(&["class-prefix", "limit", "cursor"])
        .response(
            200,
            "A page.",
            json_content(&schema("ClassSummaryList")),
            &[],
        )
        .errors(&[ANY_REQUEST, FORWARDED]),
        operation(
            Get,
            CLASS,
            "describeClass",
            "Read a class with its settings and methods",
        )
        .response(200, "The class.", json_content(&schema("Class")), &[])
        .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound]]),
        operation(
            Get,
            "/api/v1/classes/{class}/statistics",
            "readStatistics",
            statistics,
        )
        .response(
            200,
            "The statistics.",
            json_content(&schema("ClassStatistics")),
            &[],
        )
        .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound]]),
        deploy(),
        operation(
            Get,
            "/api/v1/classes/{class}/deployments/{deployment}",
            "readDeployment",
            "Read the state of a deployment with `Prefer: respond-async`",
        )
        .response(200, "The state.", json_content(&schema("Deployment")), &[])
        .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound]]),
        operation(Delete, CLASS, "removeClass", remove)
            .parameters(&["purge", "force"])
            .response(204, "The class was removed.", no_content(), &[])
            .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound, Code::Conflict]]),
    ]
}

fn version_operations() -> Vec<Operation> {
    let versions = "List the versions of a class, oldest first";
    let roll_back = "Deploy an earlier version again, or end the canary";
    let promote = "Make the canary the only version of a class";
    vec![
        operation(
            Post,
            "/api/v1/classes/{class}/rollback",
            "rollBackClass",
            roll_back,
        )
        .body(false, &json_content(&schema("RollbackRequest")))
        .response(
            200,
            "Nothing changed.",
            json_content(&schema("DeployResult")),
            &[],
        )
        .response(
            201,
            "The version was deployed.",
            json_content(&schema("DeployResult")),
            &[],
        )
        .errors(&[ANY_REQUEST, FORWARDED, DEPLOYMENT]),
        operation(
            Post,
            "/api/v1/classes/{class}/promote",
            "promoteCanary",
            promote,
        )
        .response(
            201,
            "The canary was promoted.",
            json_content(&schema("DeployResult")),
            &[],
        )
        .errors(&[ANY_REQUEST, FORWARDED, DEPLOYMENT]),
        operation(
            Get,
            "/api/v1/classes/{class}/versions",
            "listVersions",
            versions,
        )
        .parameters(&["limit", "cursor"])
        .response(
            200,
            "A page.",
            json_content(&schema("ClassSummaryList")),
            &[],
        )
        .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound]]),
    ]
}

fn class_document() -> Operation {
    operation(
        Get,
        "/api/v1/classes/{class}/openapi.json",
        "documentClass",
        "Read the OpenAPI 3.1 document of a class's methods",
    )
    .response(200, "The document.", openapi_content(), &[])
    .errors(&[
        ANY_REQUEST,
        FORWARDED,
        &[Code::NotFound, Code::PayloadTooLarge],
    ])
}

fn operation(verb: crate::http::router::Verb, path: &str, id: &str, summary: &str) -> Operation {
    Operation::new(verb, path, id, summary)
        .tag("classes")
        .parameters(TIMEOUT)
}

fn deploy() -> Operation {
    let settings = LIMIT_SETTINGS.map(|setting| setting.key);
    let upload = json!({
        "application/wasm": {},
        "multipart/form-data": {
            "schema": {
                "type": "object",
                "properties": {
                    "component": { "contentMediaType": "application/wasm" },
                    "manifest": { "type": "string", "description": "The text of `oprc.toml`." },
                },
                "required": ["component"],
                "additionalProperties": false,
            },
        },
    });
    let unchanged = json!({ "anyOf": [schema("DeployResult"), schema("DeploymentPreview")] });
    operation(Put, CLASS, "deployClass", "Deploy a class")
        .description(DEPLOY)
        .parameters(&[
            "manifest",
            "readonly",
            "atomic",
            "colocate",
            "instances",
            "grid",
            "partitions",
            "replicas",
            "force",
            "canary",
            "dry_run",
            "Prefer",
        ])
        .parameters(&settings)
        .body(true, &upload)
        .response(
            200,
            "Nothing changed, or the result of `dry_run`.",
            json_content(&unchanged),
            &[],
        )
        .response(
            201,
            "The version was deployed.",
            json_content(&schema("DeployResult")),
            &[],
        )
        .response(
            202,
            "With `Prefer: respond-async`: the state of the deployment, which may be `done` already.",
            json_content(&schema("Deployment")),
            &["Location", "Preference-Applied"],
        )
        .errors(&[ANY_REQUEST, FORWARDED, DEPLOYMENT])
        .error_with_status(415, Code::Invalid)
}
