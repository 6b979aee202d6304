//! Damaged JSON is rejected, or read as a value that has a JSON form of its own.

use proptest::prelude::*;

use super::{is_finite, typed_values};
use crate::value::path::ValuePath;
use crate::value::tests::from_json;
use crate::value::wit_to_json::encode;

proptest! {
    #[test]
    fn damaged_json_is_read_without_panic(
        (ty, value) in typed_values(), position: prop::sample::Index, inserted in "[\\[\\]{}:,\"\\\\0-9eE.+-]{0,3}", removed in 0..4_usize,
    ) {
        prop_assume!(is_finite(&value));
        let mut json = Vec::new();
        prop_assert!(encode(&value, &ty, &mut json, &ValuePath::root("v"), usize::MAX).is_ok());
        let mut text: Vec<char> = String::from_utf8(json).unwrap().chars().collect();
        let start = position.index(text.len());
        let end = (start + removed).min(text.len());
        text.splice(start..end, inserted.chars());
        let text: String = text.into_iter().collect();
        if let Ok(read_value) = from_json(&ty, &text) {
            let mut again = Vec::new();
            prop_assert!(encode(&read_value, &ty, &mut again, &ValuePath::root("v"), usize::MAX).is_ok(), "{}", text);
            prop_assert_eq!(from_json(&ty, &String::from_utf8(again).unwrap()).unwrap(), read_value);
        }
    }
}
