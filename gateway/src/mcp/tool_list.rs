//! Describes methods as tools: with their documentation, and with the schemas of their types.

use std::sync::Arc;

use oprc_types::catalog::{Class, McpObject, McpTools, Method, MethodKind};
use oprc_types::mcp::{KEY_ARGUMENT, OBJECT_ARGUMENT};
use oprc_types::wit_types::WitType;
use rmcp::model::{Tool, ToolAnnotations, object};
use serde_json::{Value, json};

use crate::error::Result;
use crate::openapi::handlers::check_size;
use crate::openapi::{SchemaCollector, SchemaDirection};

const KEY_DESCRIPTION: &str = "Makes the call safe to repeat: calls with the same key and arguments take effect once, and return the \
    same result. Choose a new unique text without spaces for each action, and send it again if you retry that action.";

/// The tools of a class. An outside caller gets only those that it may call.
///
/// # Errors
/// `payload-too-large` if their schemas would be too large.
pub(super) fn tools(class: &Class, mcp: &McpTools, is_outside_caller: bool) -> Result<Vec<Tool>> {
    let public = class
        .settings
        .public_methods
        .as_ref()
        .filter(|_| is_outside_caller);
    let names = mcp
        .tools
        .iter()
        .filter(|name| public.is_none_or(|public| public.names.contains(name)));
    let listed = Class {
        methods: names
            .filter_map(|name| class.method_like(name))
            .cloned()
            .collect(),
        ..class.without_methods()
    };
    check_size(&listed)?;
    Ok(listed
        .methods
        .iter()
        .map(|method| tool(class, mcp.object(), method))
        .collect())
}

fn tool(class: &Class, target: McpObject, method: &Method) -> Tool {
    let description = match method.doc.as_str() {
        "" => format!("The method {} of {}.", method.name, class.name),
        doc => doc.to_owned(),
    };
    let input = object(input_schema(class, target, method));
    let output = object(output_schema(method, class.settings.kind_of(&method.name)));
    Tool::new(method.name.clone(), description, input)
        .with_raw_output_schema(Arc::new(output))
        .with_annotations(ToolAnnotations::new().read_only(method.readonly))
}

fn input_schema(class: &Class, target: McpObject, method: &Method) -> Value {
    let mut schema = SchemaCollector::inline(SchemaDirection::In).arguments(&method.params);
    // The other alternative has the arguments by position.
    let mut schema = schema["anyOf"][0].take();
    if target == McpObject::Argument {
        let description = format!("The id of the {} to use.", class.name);
        schema["properties"][OBJECT_ARGUMENT] =
            json!({ "type": "string", "description": description });
        if let Some(required) = schema["required"].as_array_mut() {
            required.push(OBJECT_ARGUMENT.into());
        }
    }
    if !method.readonly {
        schema["properties"][KEY_ARGUMENT] =
            json!({ "type": "string", "description": KEY_DESCRIPTION });
    }
    schema
}

/// The schema of [`super::results::success`], and for a workflow also of
/// [`super::results::running`].
fn output_schema(method: &Method, kind: MethodKind) -> Value {
    let result = match WitType::parse(&method.result) {
        Ok(WitType::Result(ok, _)) => ok.map(|ty| *ty),
        ty => ty.ok(),
    };
    let mut schema = json!({ "type": "object", "properties": {} });
    if let Some(ty) = &result {
        schema["properties"]["result"] = SchemaCollector::inline(SchemaDirection::Out).schema(ty);
    }
    if kind == MethodKind::Workflow {
        schema["properties"]["running"] = json!({
            "type": "object",
            "description": "Present instead of the result while the work is not finished.",
            "properties": { KEY_ARGUMENT: { "type": "string" }, "next": { "type": "string" } },
        });
    } else if result.is_some() {
        schema["required"] = json!(["result"]);
    }
    schema
}
