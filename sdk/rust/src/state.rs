//! The declared state of a class. The items of this module are for the macro.

use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};

pub use self::bindings::exports::oprc::odgm::stored_state::{Guest, Shape};
use crate::{Field, FieldList, FieldMap};

pub mod bindings {
    wit_bindgen::generate!({
        path: "wit",
        world: "declared-state",
        pub_export_macro: true,
        export_macro_name: "export_state",
    });
}

/// Declares the fields of a class, so that a deployment refuses code that would lose or misread
/// what is stored.
///
/// ```
/// use oprc_sdk::{Field, FieldMap};
///
/// oprc_sdk::state! {
///     version = 2, upgrade = upgrade;
///
///     const CENTS: Field<u64> = Field::new("cents");
///     const NOTES: FieldMap<String> = FieldMap::new("notes");
/// }
///
/// /// Runs once for each object that has an earlier state version.
/// fn upgrade(from: u32) {
///     if from < 2 {
///         let total = Field::<f64>::new("total");
///         CENTS.set(&((total.get() * 100.0).round() as u64));
///         total.delete();
///     }
/// }
/// ```
///
/// Without the first line, the state version is 1. Your own types need `#[derive(JsonSchema)]` of
/// the crate `schemars`, beside `Serialize` and `Deserialize`. A component has one such
/// declaration.
#[macro_export]
macro_rules! state {
    (
        version = $version:expr, upgrade = $upgrade:expr;
        $($(#[$attribute:meta])* $visibility:vis const $name:ident: $type:ty = $field:expr;)*
    ) => {
        $($(#[$attribute])* $visibility const $name: $type = $field;)*

        #[allow(dead_code, reason = "only a component exports it")]
        struct OprcState;

        impl $crate::state::Guest for OprcState {
            fn describe(_: String) -> $crate::state::Shape {
                $crate::state::shape($version, &[$(&$name),*])
            }

            fn upgrade(from: u32) {
                if from < $version {
                    $upgrade(from);
                }
            }
        }

        #[cfg(target_family = "wasm")]
        $crate::state::bindings::export_state!(OprcState with_types_in $crate::state::bindings);
    };
    ($($(#[$attribute:meta])* $visibility:vis const $name:ident: $type:ty = $field:expr;)*) => {
        $crate::state! {
            version = 1, upgrade = drop;
            $($(#[$attribute])* $visibility const $name: $type = $field;)*
        }
    };
}

/// A field, map or list.
pub trait Declared {
    /// Its name in the schema of the state, and the schema of its values.
    fn describe(&self, generator: &mut SchemaGenerator) -> (String, Value);
}

impl<T: JsonSchema> Declared for Field<T> {
    fn describe(&self, generator: &mut SchemaGenerator) -> (String, Value) {
        (self.key.to_owned(), generator.subschema_for::<T>().into())
    }
}

impl<T: JsonSchema> Declared for FieldMap<T> {
    fn describe(&self, generator: &mut SchemaGenerator) -> (String, Value) {
        (
            format!("{}/*", self.name),
            generator.subschema_for::<T>().into(),
        )
    }
}

impl<T: JsonSchema> Declared for FieldList<T> {
    fn describe(&self, generator: &mut SchemaGenerator) -> (String, Value) {
        (
            format!("{}/#", self.elements.name),
            generator.subschema_for::<T>().into(),
        )
    }
}

/// The answer of `oprc:odgm/stored-state.describe`.
pub fn shape(version: u32, fields: &[&dyn Declared]) -> Shape {
    let mut generator = SchemaGenerator::default();
    let fields: Map<_, _> = fields
        .iter()
        .map(|field| field.describe(&mut generator))
        .collect();
    let schema =
        json!({ "type": "object", "properties": fields, "$defs": generator.definitions() });
    Shape {
        version,
        schema: schema.to_string(),
    }
}
