//! What the code of a class may reach, because the key that deployed it does.

use super::class_pattern::ClassPatterns;

/// The classes that the deployer of a class may use. Its code may use no others.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClassReach {
    /// Classes whose methods and functions it may call, directly, by messages and by triggers.
    #[prost(message, required, tag = "1")]
    pub callable: ClassPatterns,
    /// Classes whose objects it may read.
    #[prost(message, required, tag = "2")]
    pub readable: ClassPatterns,
    /// Classes that the deployer can deploy too. If absent, the class shares its owner with no
    /// other.
    #[prost(message, optional, tag = "3")]
    pub deployable: Option<ClassPatterns>,
}
