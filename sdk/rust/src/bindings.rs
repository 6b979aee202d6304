//! The imports of the package `oprc:odgm`. Outside a component, only their types can be used.

wit_bindgen::generate!({ path: "wit", world: "imports", generate_all });

pub(crate) use self::oprc::odgm;
