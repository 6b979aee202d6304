//! Describes methods as tools: with their documentation, and with the schemas of their types.

use std::sync::Arc;

use oprc_types::catalog::{Class, McpObject, McpTools, Method, MethodKind};
use oprc_types::id::MethodName;
use oprc_types::mcp::{KEY_ARGUMENT, OBJECT_ARGUMENT};
use oprc_types::schema::{JsonType, MethodSchema, Schema};
use rmcp::model::{Tool, ToolAnnotations, object};
use serde_json::{Value, json};

use super::tool_schema::tool_schema;
use crate::auth::Caller;

const KEY_DESCRIPTION: &str = "Makes the call safe to repeat: calls with the same key and arguments take effect once, and return the \
    same result. Choose a new unique text without spaces for each action, and send it again if you retry that action.";

/// The tools of a class that `caller` may call.
pub(super) fn tools(class: &Class, mcp: &McpTools, caller: &Caller) -> Vec<Tool> {
    let may_call = |name: MethodName| caller.may_call(class, &name, false);
    let names = mcp
        .tools
        .iter()
        .filter(|name| MethodName::parse(name).is_ok_and(may_call));
    let methods = names.filter_map(|name| class.method_like(name));
    methods
        .map(|method| tool(class, mcp.object(), method))
        .collect()
}

fn tool(class: &Class, target: McpObject, method: &Method) -> Tool {
    let schema = method.parsed_schema();
    let description = match method.doc.as_str() {
        "" => format!("The method {} of {}.", schema.name, class.name),
        doc => doc.to_owned(),
    };

    let mut arguments = schema.arguments_by_name();
    if target == McpObject::Argument {
        let id = described_string(format!("The id of the {} to use.", class.name));
        arguments.add_member(OBJECT_ARGUMENT, id, true);
    }
    if !method.readonly {
        arguments.add_member(
            KEY_ARGUMENT,
            described_string(KEY_DESCRIPTION.to_owned()),
            false,
        );
    }
    let mut input = object(tool_schema(arguments, &schema.definitions));
    // some providers of models refuse an object without this keyword
    input.entry("properties").or_insert_with(|| json!({}));

    let output = object(output_schema(&schema, class.settings.kind_of(&method.name)));
    Tool::new(schema.name, description, input)
        .with_raw_output_schema(Arc::new(output))
        .with_annotations(ToolAnnotations::new().read_only(method.readonly))
}

fn described_string(description: String) -> Schema {
    Schema {
        description: Some(description),
        ..Schema::of(JsonType::String)
    }
}

/// The schema of [`super::results::success`], and for a workflow also of
/// [`super::results::running`].
fn output_schema(method: &MethodSchema, kind: MethodKind) -> Value {
    let mut output = Schema::of(JsonType::Object);
    if let Some(result) = &method.result {
        output.add_member("result", result.clone(), kind != MethodKind::Workflow);
    }
    let mut schema = tool_schema(output, &method.definitions);
    if kind == MethodKind::Workflow {
        schema["properties"]["running"] = json!({
            "type": "object",
            "description": "Present instead of the result while the work is not finished.",
            "properties": { KEY_ARGUMENT: { "type": "string" }, "next": { "type": "string" } },
        });
    }
    schema
}
