//! Counts the arguments of nested calls, and the fields of writes, for the memory of their class or team.
//!
//! Turns on all hosts can send these, and they can wait here for an object or a commit. So they count from their arrival on.
//! They get at most half of the share: the rerun of a held turn that they wait for needs memory too.

use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use oprc_types::limits::{DECODED_ITEM_BYTES, KIB};
use oprc_types::wire::{Invoke, WriteObject};
use prost::Message as _;

use super::executor::TurnExecutor;
use crate::fairness::{Share, Shareholder};

/// Requests up to this size do not count. The mesh limits their number.
const SMALL_BYTES_MAX: usize = 16 * KIB;

impl TurnExecutor {
    /// Takes the memory for a large nested call from the share of its sender. Like its run, it can use the reserve for its depth.
    ///
    /// # Errors
    /// `overloaded`
    pub(crate) fn call_memory(&self, invoke: &Invoke) -> Result<Option<Share>, Problem> {
        let chain = &invoke.chain;
        if chain.is_empty() {
            return Ok(None); // gateways limit the calls of clients
        }
        let bytes = invoke.encoded_len();
        if bytes <= SMALL_BYTES_MAX {
            return Ok(None);
        }
        let holder = Shareholder::of_chain(chain).unwrap_or(Shareholder::Undeployed);
        let runtime = self.classes.runtime();
        runtime.request_memory(holder, chain.len(), bytes).map(Some)
    }

    /// Takes the memory for a large write.
    ///
    /// # Errors
    /// `overloaded`
    pub(crate) fn write_memory(
        &self,
        class: &ClassName,
        write: &WriteObject,
    ) -> Result<Option<Share>, Problem> {
        let bytes = write.encoded_len() + write.fields.len() * DECODED_ITEM_BYTES;
        if bytes <= SMALL_BYTES_MAX {
            return Ok(None);
        }
        let holder = Shareholder::find(&self.locator.catalog(), class);
        let runtime = self.classes.runtime();
        runtime.request_memory(holder, 0, bytes).map(Some)
    }
}
