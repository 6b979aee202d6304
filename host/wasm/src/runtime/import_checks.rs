//! Compares the typed imports of a component with the methods in the catalog, for a deployment.
//!
//! A guest names the class of a call only when it runs. So an import passes if any class has a
//! method that fits it, and a mismatch is only a warning.

use oprc_types::catalog::{Class, Method};
use oprc_types::loose_names;
use oprc_types::schema::MethodSchema;
use oprc_types::wit_types::abbreviate_json;

use super::component::LoadedComponent;
use crate::imports::TypedImport;
use crate::value::{DeclaredTypes, WitType, parse_type};

impl LoadedComponent {
    /// Returns whether the component calls other classes through imports with WIT types.
    pub fn has_typed_imports(&self) -> bool {
        !self.typed_imports.is_empty()
    }

    /// Returns a warning for each typed import that fits no method of these `classes`.
    pub fn import_warnings(&self, classes: &[&Class]) -> Vec<String> {
        let imports = self.typed_imports.iter();
        imports.filter_map(|it| warning(it, classes)).collect()
    }
}

fn warning(import: &TypedImport, classes: &[&Class]) -> Option<String> {
    let name = &import.name;
    let mut first_mismatch = None;
    for class in classes {
        let method = class.method_like(name);
        let can_run = |it: &&Method| class.settings.can_run(&it.name, import.has_object);
        if let Some(method) = method.filter(can_run) {
            let reason = mismatch(import, method)?;
            first_mismatch.get_or_insert(format!("{}.{} {reason:.300}", class.name, method.name));
        }
    }
    if let Some(reason) = first_mismatch {
        let reason = abbreviate_json(&reason);
        return Some(format!("a call of the import `{name}` can fail: {reason}"));
    }

    let kind = if import.has_object {
        "method"
    } else {
        "function"
    };
    // A generic handler can have any method.
    classes.iter().all(|class| !class.generic).then(|| {
        format!(
            "the import `{name}` is no {kind} of your classes; check its name, unless its class is \
             deployed later or belongs to another tenant"
        )
    })
}

/// Returns why `method` does not fit `import`, as the rest of a sentence about the method.
fn mismatch(import: &TypedImport, method: &Method) -> Option<String> {
    let schema = Some(method.parsed_schema()).filter(|it| !it.untyped)?;
    let is_same = |one: &str, other: &str| loose_names::compare(one, other).is_eq();
    let position = |name: &str| schema.params.iter().position(|it| is_same(&it.name, name));
    let is_passed = |name: &str| import.params.iter().any(|(it, _)| is_same(it, name));
    if let Some((name, _)) = import.params.iter().find(|it| position(&it.0).is_none()) {
        return Some(format!("has no parameter `{name}`"));
    }
    let mut required = schema.params.iter().filter(|it| it.required);
    if let Some(param) = required.find(|it| !is_passed(&it.name)) {
        return Some(format!("needs the argument `{}`", param.name));
    }

    let WitSignature { params, result } = WitSignature::of(method, &schema)?;
    for (name, passed) in &import.params {
        let (_, expected) = params.get(position(name)?)?;
        let taking = |ty: &WitType| MethodSchema::from_wit("", &[(name.clone(), ty.clone())], None);
        if *passed != WitType::Json && breaks(&taking(passed), &taking(expected)) {
            return Some(format!("takes `{name}` as {expected}"));
        }
    }
    let returning = |ty| MethodSchema::from_wit("", &[], Some(ty));
    match (import.result()?, &result) {
        (_, None) => Some("returns nothing".to_owned()),
        (_, Some(WitType::Json)) => None,
        (expected, Some(returned)) => breaks(&returning(expected), &returning(returned))
            .then(|| format!("returns {returned}")),
    }
}

fn breaks(imported: &MethodSchema, exported: &MethodSchema) -> bool {
    !imported.breaking_changes(exported).is_empty()
}

/// The WIT types of a method in the catalog.
struct WitSignature {
    params: Vec<(String, WitType)>,
    /// Without the method's own error.
    result: Option<WitType>,
}

impl WitSignature {
    /// Returns `None` if an SDK has declared `schema`, because WIT then only carries the values.
    fn of(method: &Method, schema: &MethodSchema) -> Option<Self> {
        let params = method.params.iter();
        let params = params.map(|it| Some((it.name.clone(), parse_type(&it.ty)?)));
        let params: Vec<_> = params.collect::<Option<_>>()?;
        let result = match method.result.as_str() {
            "" => None,
            text => Some(parse_type(text)?),
        };
        let is_declared = *schema != MethodSchema::from_wit(&method.name, &params, result.as_ref())
            && DeclaredTypes::new(schema.clone(), &params, result.as_ref()).is_ok();
        let result = match result {
            Some(WitType::Result(ok, _)) => ok.map(|ty| *ty),
            other => other,
        };
        (!is_declared).then_some(Self { params, result })
    }
}
