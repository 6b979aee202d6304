//! The document that describes what a deployment, a rollback or a promotion has deployed.

use oprc_types::wire::Deployed;
use serde::Serialize;
use utoipa::ToSchema;

use crate::admin::classes::documents::{MethodDocument, methods};
use crate::admin::text::hex;

/// The result of a deployment.
#[derive(Serialize, ToSchema)]
pub(crate) struct DeployResult<'a> {
    /// The class's name.
    class: &'a str,
    /// The number of the deployment, from 1.
    version: u64,
    /// SHA-256 of the component.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    digest: String,
    /// The component has a generic handler, which accepts every method name.
    generic: bool,
    /// The component has an HTTP handler for requests to `/api/v1/classes/{class}/http`.
    serves_http: bool,
    methods: Vec<MethodDocument<'a>>,
    /// If the version is a canary, the percentage of objects that it serves.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 99)]
    canary: Option<u32>,
    /// The version of the canary that this deployment ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    ended_canary: Option<u64>,
}

impl<'a> DeployResult<'a> {
    pub(crate) fn new(deployed: &'a Deployed) -> Self {
        let class = &deployed.class;
        Self {
            class: &class.name,
            version: class.version,
            digest: hex(&class.digest),
            generic: class.generic,
            serves_http: class.serves_http,
            methods: methods(class),
            canary: Some(deployed.canary_percent).filter(|share| *share > 0),
            ended_canary: Some(deployed.ended_canary_version).filter(|version| *version > 0),
        }
    }
}
