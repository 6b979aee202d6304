//! Implements `oprc:primitives/collation`.

use std::sync::Arc;

use oprc_primitives::collation::Collator;

use super::compute::{Cost, Reply};
use crate::imports::bindings::primitives::oprc::primitives::collation::Host;
use crate::instance::StoreData;

impl Host for StoreData {
    async fn compare(&mut self, locale: String, left: String, right: String) -> Reply<i8> {
        let collator = match &self.primitives.collator {
            Some(last) if last.locale() == locale => Arc::clone(last),
            _ => match Collator::new(locale) {
                Ok(new) => Arc::clone(self.primitives.collator.insert(Arc::new(new))),
                Err(error) => return Ok(Err(error.into())),
            },
        };

        let cost = Cost::Linear(left.len() + right.len());
        self.compute(cost, move || Ok(collator.compare(&left, &right) as i8))
            .await
    }
}
