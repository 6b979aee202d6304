//! Decides which version of a class serves an object or call while the class has a canary.
//!
//! The decision is a pure function of the class's name, the object and the percentage. Hosts and
//! gateways therefore agree without communication, and an object is served by one version at every
//! revision.

use xxhash_rust::xxh3::Xxh3;

use super::class::Class;
use crate::id::ObjectId;

/// The largest percentage of a canary. More than that is a deployment.
pub const CANARY_PERCENT_MAX: u32 = 99;
/// Makes this hash independent of the slot hash, so that each partition has the same percentage of
/// canary objects.
const SEED: u64 = 0x6361_6e61_7279; // "canary"

/// What a call is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallTarget<'a> {
    /// An object.
    Object(&'a ObjectId),
    /// A function. The id of the call determines the version, so that a retry runs the same code.
    Function(&'a str),
}

impl<'a> CallTarget<'a> {
    /// A call of an object's method, or of a function if there is no object.
    pub fn new(object: Option<&'a ObjectId>, invocation: &'a str) -> Self {
        object.map_or(Self::Function(invocation), Self::Object)
    }
}

impl Class {
    /// The version that serves the target: the class itself or its canary.
    pub fn serving(&self, served: CallTarget<'_>) -> &Self {
        match &self.canary {
            Some(canary) if percentile(&self.name, served) < canary.percent => &canary.class,
            _ => self,
        }
    }

    /// Whether this is the variant with these numbers. A class and its canary have the same
    /// revision, but not the same version.
    pub fn is_variant(&self, revision: u64, version: u64) -> bool {
        self.revision == revision && self.version == version
    }

    /// The class itself and its canary, if it has one.
    pub fn variants(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.canary.iter().map(|canary| &canary.class))
    }
}

/// A number from 0 to 99. The canary serves the targets below its percentage, so a larger
/// percentage only adds targets. The hash is scaled, not truncated, so that a finer unit would not
/// move any target.
fn percentile(class: &str, served: CallTarget<'_>) -> u32 {
    let mut hash = Xxh3::with_seed(SEED);
    hash.update(class.as_bytes());
    match served {
        CallTarget::Object(object) => {
            hash.update(&[0]);
            hash.update(object.as_str().as_bytes());
        }
        // distinct from objects: an object id has no zero byte
        CallTarget::Function(invocation) => {
            hash.update(&[0, 0]);
            hash.update(invocation.as_bytes());
        }
    }
    ((u128::from(hash.digest()) * 100) >> 64) as u32
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::catalog::Canary;
    use crate::id::{ClassName, slot};
    use crate::limits::SLOTS;

    fn class(share: u32) -> Class {
        let variant = Class {
            name: "Counter".into(),
            version: 2,
            ..Class::default()
        };
        let canary = (share > 0).then(|| {
            Box::new(Canary {
                percent: share,
                class: variant.clone(),
            })
        });
        Class {
            version: 1,
            canary,
            ..variant
        }
    }

    fn ids(count: usize) -> Vec<ObjectId> {
        (0..count)
            .map(|n| ObjectId::parse(&format!("user-{n}")).unwrap())
            .collect()
    }

    fn is_canary(class: &Class, id: &ObjectId) -> bool {
        class.serving(CallTarget::Object(id)).version == 2
    }

    #[test]
    fn canary_serves_its_percentage_of_objects_and_calls() {
        const MANY: usize = 20_000;
        let ids = ids(MANY);
        for percent in [0, 1, 10, 50, 90, CANARY_PERCENT_MAX] {
            let class = class(percent);
            let objects = ids.iter().filter(|id| is_canary(&class, id)).count();
            let calls = ids
                .iter()
                .filter(|id| class.serving(CallTarget::Function(id.as_str())).version == 2)
                .count();
            for served in [objects, calls] {
                let expected = MANY * percent as usize / 100;
                // five standard deviations of the widest of these distributions
                assert!(
                    served.abs_diff(expected) <= 360,
                    "{served} of {MANY} at {percent}%"
                );
            }
        }
    }

    #[test]
    fn larger_percentage_only_adds_objects() {
        for id in ids(2_000) {
            let mut before = false;
            for share in 0..=CANARY_PERCENT_MAX {
                let now = is_canary(&class(share), &id);
                assert!(now || !before, "{id} at {share}%");
                before = now;
            }
        }
    }

    /// With the slot hash, the canary would serve all objects of some partitions and none of
    /// others.
    #[test]
    fn each_partition_has_its_percentage_of_canary_objects() {
        const PARTITIONS: usize = 16;
        let class = class(10);
        let name = ClassName::parse("Counter").unwrap();
        let mut count = [(0, 0); PARTITIONS];
        for id in ids(40_000) {
            let at = usize::from(slot(&name, &id)) * PARTITIONS / usize::from(SLOTS);
            count[at].0 += 1;
            count[at].1 += usize::from(is_canary(&class, &id));
        }
        for (objects, served) in count {
            let percent = served * 100 / objects;
            assert!((7..=13).contains(&percent), "{served} of {objects}");
        }
    }

    /// Hosts of different versions must decide alike during an upgrade.
    #[test]
    fn percentiles_never_change() {
        let point =
            |class, id: &str| percentile(class, CallTarget::Object(&ObjectId::parse(id).unwrap()));
        let seen = ["alice", "bob", "carol"].map(|id| point("Counter", id));
        assert_eq!(seen, POINTS);
        assert_ne!(seen, ["alice", "bob", "carol"].map(|id| point("Other", id)));
    }

    const POINTS: [u32; 3] = [29, 85, 74];

    #[test]
    fn object_and_call_with_equal_ids_are_independent() {
        let class = class(50);
        let differs = |id: &ObjectId| {
            is_canary(&class, id) != (class.serving(CallTarget::Function(id.as_str())).version == 2)
        };
        assert!(ids(100).iter().any(differs));
        assert_eq!(CallTarget::new(None, "i"), CallTarget::Function("i"));
    }

    #[test]
    fn class_is_stored_with_its_canary() {
        use prost::Message as _;
        let new = class(10);
        assert_eq!(Class::decode(new.encode_to_vec().as_slice()).unwrap(), new);
        assert_eq!(
            new.variants()
                .map(|class| class.version)
                .collect::<Vec<_>>(),
            [1, 2]
        );
    }
}
