//! Checks arguments against the entry of a method in the catalog. That needs no component, so any
//! host can check a call for a class of any grid.

use oprc_types::catalog::{ClassLimits, Method};
use oprc_types::error::Problem;
use oprc_types::schema::MethodSchema;
use oprc_types::wire::PayloadForm;
use oprc_types::wit_types::NamedItems;

use crate::instance::arguments_bytes_max;
use crate::value::{ArgumentMemory, DeclaredTypes, Signature, parse_type};

/// The parameters of a method, ready to check arguments.
pub struct ParameterTypes(Signature);

impl ParameterTypes {
    /// Reads the parameters of a method of a component. Returns `None` if the entry has a type that
    /// this release does not know.
    pub fn of(method: &Method) -> Option<Self> {
        let params: NamedItems<_> = method
            .params
            .iter()
            .map(|param| Some((param.name.clone(), parse_type(&param.ty)?)))
            .collect::<Option<_>>()?;

        // The catalog has a schema for each method. Unless the component has declared that schema,
        // it follows from the WIT types, and those alone decide about a call. A derived schema with
        // the names of types differs from `derived` too. But no named type can carry a declared
        // schema, so `declared` is `None` then.
        let schema = MethodSchema {
            result: None,
            error: None,
            ..method.parsed_schema()
        };
        let derived = MethodSchema::from_wit(&method.name, &params, None);
        let declared = (schema.params != derived.params)
            .then(|| DeclaredTypes::new(schema, &params, None).ok())
            .flatten();
        Some(Self(Signature {
            params,
            result: None,
            declared,
        }))
    }

    /// Decodes arguments as a call of the method would, in a class with these `limits`.
    ///
    /// # Errors
    /// `invalid` with the path, the expected type and the value that was found; `payload-too-large`
    /// if the values need more memory than the class has.
    pub fn check(
        &self,
        payload: &[u8],
        form: PayloadForm,
        limits: &ClassLimits,
    ) -> Result<(), Problem> {
        let mut memory = ArgumentMemory::for_check(arguments_bytes_max(limits));
        self.0
            .decode_arguments(payload, form, &mut memory)
            .map(drop)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;

    use super::*;

    fn method(ty: &str) -> Method {
        Method::from_wit("m", &[("value".into(), parse_type(ty).unwrap())], None)
    }

    fn check(method: &Method, payload: &str) -> Result<(), String> {
        let limits = ClassSettings::default().limits;
        let limits = ClassLimits {
            memory_mib: 1,
            ..limits
        };
        let types = ParameterTypes::of(method).unwrap();
        let checked = types.check(payload.as_bytes(), PayloadForm::Json, &limits);
        checked.map_err(|problem| problem.detail)
    }

    #[test]
    fn wit_types_decide_without_a_declared_schema() {
        let issue = method("list<record { plan: enum { free, pro }, total-cents: s64 }>");
        let valid = r#"{"plan": "pro", "total_cents": "5"}"#;
        assert_eq!(check(&issue, &format!("[[{valid}]]")), Ok(()));
        let wrong = format!(r#"[[{valid}, {{"plan": "Pro", "total-cents": 5}}]]"#);
        let detail = check(&issue, &wrong).unwrap_err();
        assert!(detail.starts_with("value[1].plan: expected"), "{detail}");
    }

    #[test]
    fn declared_schema_decides_about_the_values_that_wit_only_carries() {
        let declared = Method {
            schema: r#"{"name": "m", "result": {}, "params": [
                {"name": "seatCount", "required": true, "schema": {"type": "integer", "minimum": 1}}
            ]}"#
            .into(),
            ..method("record { json-text: string }")
        };
        assert_eq!(check(&declared, r#"{"seatCount": 1}"#), Ok(()));
        for wrong in ["[0]", r#"["1"]"#, "[]"] {
            let detail = check(&declared, wrong).unwrap_err();
            assert!(detail.starts_with("seatCount:"), "{detail}");
        }
    }
}
