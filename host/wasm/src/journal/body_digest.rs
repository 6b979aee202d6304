//! Digests of the bodies of HTTP requests and responses, to compare them with those of an earlier run.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

/// Bytes of a digest that are stored.
const DIGEST_BYTES: usize = 16;

/// The first part of a body. It is stored with held turns: tags never change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BodyPrefix {
    /// Its length.
    #[prost(uint64, tag = "1")]
    bytes: u64,
    /// The beginning of its SHA-256.
    #[prost(bytes = "bytes", tag = "2")]
    digest: Bytes,
}

/// Computes the digest of a body that arrives in parts.
#[derive(Clone, Default)]
pub(crate) struct BodyHasher {
    hash: Sha256,
    bytes: u64,
}

/// Compares the beginning of a body with the one that an earlier run had.
pub(crate) struct BodyComparison {
    earlier: BodyPrefix,
    seen: BodyHasher,
}

impl BodyHasher {
    /// Adds the next part.
    pub(crate) fn add(&mut self, data: &[u8]) {
        self.hash.update(data);
        self.bytes += data.len() as u64;
    }

    /// What was added so far.
    pub(crate) fn prefix(&self) -> BodyPrefix {
        let digest = self.hash.clone().finalize();
        BodyPrefix {
            bytes: self.bytes,
            digest: Bytes::copy_from_slice(&digest[..DIGEST_BYTES]),
        }
    }
}

impl BodyComparison {
    pub(crate) fn new(earlier: BodyPrefix) -> Self {
        Self {
            earlier,
            seen: BodyHasher::default(),
        }
    }

    /// Bytes that are not compared yet.
    pub(crate) fn missing(&self) -> u64 {
        self.earlier.bytes - self.seen.bytes
    }

    /// Compares the next part. Returns whether the body can still be the same.
    pub(crate) fn add(&mut self, data: &[u8]) -> bool {
        let missing = self.missing();
        if missing == 0 {
            return true;
        }
        let compared =
            usize::try_from(missing).map_or(data.len(), |missing| missing.min(data.len()));
        self.seen.add(&data[..compared]);
        self.missing() > 0 || self.seen.prefix() == self.earlier
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefix(text: &str) -> BodyPrefix {
        let mut hasher = BodyHasher::default();
        hasher.add(text.as_bytes());
        hasher.prefix()
    }

    #[test]
    fn body_is_compared_up_to_the_end_of_the_earlier_one() {
        let mut same = BodyComparison::new(prefix("abcd"));
        assert!(same.add(b"ab") && same.missing() == 2);
        assert!(
            same.add(b"cdef") && same.missing() == 0,
            "what follows may differ"
        );
        assert!(same.add(b"x"));
        let mut other = BodyComparison::new(prefix("abcd"));
        assert!(other.add(b"abx"), "only a whole prefix has a digest");
        assert!(!other.add(b"d"));
        assert!(
            BodyComparison::new(prefix("")).add(b"x"),
            "there is nothing to compare"
        );
    }
}
