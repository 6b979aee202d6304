//! JSON that has the exact value. `serde_json` writes `null` for NaN, for the infinities and for
//! `Some(None)`, without an error.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Error;

use crate::fingerprint::Fingerprint;

/// The levels of arrays and objects that a value can have. The host has the same limit.
const DEPTH_MAX: usize = 128;

/// Like `serde_json::from_slice`, which reads one level less than a value can have.
pub(crate) fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(json).or_else(|error| {
        if depth(json) != DEPTH_MAX {
            return Err(error);
        }
        let mut parser = serde_json::Deserializer::from_slice(json);
        parser.disable_recursion_limit();
        let value = T::deserialize(&mut parser)?;
        parser.end().map(|()| value)
    })
}

/// The levels of arrays and objects in a JSON text.
fn depth(json: &[u8]) -> usize {
    let (mut current, mut deepest, mut is_in_string) = (0_usize, 0, false);
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' if !is_in_string => current += 1,
            b']' | b'}' if !is_in_string => current = current.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(current);
    }
    deepest
}

/// Returns the JSON of a value, or an error if JSON has no form for a part of the value.
pub(crate) fn exact(value: &(impl Serialize + ?Sized)) -> Result<String, Error> {
    with_fingerprint(value).map(|(json, _)| json)
}

/// Like [`exact`], and also returns the fingerprint of the value.
pub(crate) fn with_fingerprint(
    value: &(impl Serialize + ?Sized),
) -> Result<(String, Fingerprint), Error> {
    let fingerprint = Fingerprint::of(value)?;
    Ok((serde_json::to_string(value)?, fingerprint))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn values_that_would_become_null_are_rejected() {
        assert!(exact(&f32::INFINITY).is_err());
        assert!(exact(&(1, vec![BTreeMap::from([("a", Some(f64::NAN))])])).is_err());
        assert!(exact(&Some(None::<u8>)).is_err());
        assert_eq!(
            exact(&(Some(Some(1)), None::<Option<u8>>)).unwrap(),
            "[1,null]"
        );
    }

    #[test]
    fn floats_keep_their_bits() {
        let mut bits = 0x9e37_79b9_7f4a_7c15_u64;
        for _ in 0..100_000 {
            bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let floats = (f64::from_bits(bits), f32::from_bits((bits >> 32) as u32));
            if let Ok(json) = exact(&floats) {
                let (double, single): (f64, f32) = serde_json::from_str(&json).unwrap();
                assert_eq!(
                    (double.to_bits(), single.to_bits()),
                    (bits, floats.1.to_bits())
                );
            }
        }
    }
}
