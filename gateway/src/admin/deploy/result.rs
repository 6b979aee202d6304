//! The document that describes what a deployment, a rollback or a promotion has deployed.

use axum::http::StatusCode;
use oprc_types::wire::{Deployed, DeployedClasses};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::admin::classes::documents::{MethodDocument, methods};
use crate::admin::classes::exposure::ExposureDocument;
use crate::auth::Caller;

/// The result of a deployment.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct DeployResult {
    /// The class's name.
    pub class: String,
    /// The number of the deployment, from 1.
    pub version: u64,
    /// SHA-256 of the component.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub digest: String,
    /// The component has a generic handler, which accepts every method name.
    pub generic: bool,
    /// The class has an HTTP handler or assets for requests to `/api/v1/classes/{class}/http`.
    pub serves_http: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exposure: Option<ExposureDocument>,
    pub methods: Vec<MethodDocument>,
    /// If the version is a canary, the percentage of objects that it serves.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 99)]
    pub canary: Option<u32>,
    /// The version of the canary that this deployment ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_canary: Option<u64>,
    /// The class had this component and these settings already.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unchanged: bool,
    /// The fields whose stored values were given up with `lose_state`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_state: Vec<String>,
    /// What will not work as the component's author may expect, such as an import that only another
    /// host provides, a rollback, or waiting workflows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The versions that have taken effect together.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ProjectResult {
    pub classes: Vec<DeployResult>,
}

impl ProjectResult {
    pub(crate) fn new(deployed: &DeployedClasses, reader: &Caller) -> Self {
        let result = |class| DeployResult::new(class, reader);
        let classes = deployed.items.iter().map(result).collect();
        Self { classes }
    }

    /// 201, or 200 if nothing has changed.
    pub(super) fn status(&self) -> StatusCode {
        if self.classes.iter().all(|class| class.unchanged) {
            StatusCode::OK
        } else {
            StatusCode::CREATED
        }
    }
}

impl DeployResult {
    fn new(deployed: &Deployed, reader: &Caller) -> Self {
        let class = &deployed.class;
        Self {
            class: class.name.clone(),
            version: class.version,
            digest: hex::encode(&class.digest),
            generic: class.generic,
            serves_http: class.serves_http,
            exposure: ExposureDocument::new(class, reader),
            methods: methods(class),
            canary: Some(deployed.canary_percent).filter(|share| *share > 0),
            ended_canary: Some(deployed.ended_canary_version).filter(|version| *version > 0),
            unchanged: deployed.unchanged,
            lost_state: deployed.lost_state.clone(),
            warnings: deployed.warnings.clone(),
        }
    }
}
