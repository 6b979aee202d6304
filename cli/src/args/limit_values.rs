//! Parses the values of flags that set the limits of a caller.

use clap::builder::RangedU64ValueParser;
use oprc_types::limits::LimitSetting;

/// Accepts the numbers from 1 to the cap of `setting`.
pub(super) fn up_to(setting: LimitSetting) -> RangedU64ValueParser {
    RangedU64ValueParser::new().range(1..=setting.cap)
}
