//! How an operation on a bucket reaches the data of its store.
//!
//! A plain import has the data until it returns. An `async func` shares it with the guest, and has
//! it only between its waits.

use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use oprc_types::error::Problem;
use oprc_types::key_range::KeyRange;
use oprc_types::limits::PAGE_ITEMS_MAX;
use oprc_types::wire::Field;
use tokio::task::coop::unconstrained;
use wasmtime::component::Accessor;

use crate::error::internal;
use crate::instance::StoreData;

/// Fields, and whether more follow.
type Page<'a> = BoxFuture<'a, Result<(Vec<Field>, bool), Problem>>;

/// One of the two kinds of imports.
pub(super) trait DataAccess: Send {
    fn with_data<T>(&mut self, work: impl FnOnce(&mut StoreData) -> T) -> T;

    /// Lists the fields of the method's object after this key.
    fn own_fields<'a>(&'a mut self, after: &'a str) -> Page<'a>;
}

impl DataAccess for &mut StoreData {
    fn with_data<T>(&mut self, work: impl FnOnce(&mut StoreData) -> T) -> T {
        work(self)
    }

    fn own_fields<'a>(&'a mut self, after: &'a str) -> Page<'a> {
        self.access.scan(KeyRange::ALL.after(after), PAGE_ITEMS_MAX)
    }
}

impl DataAccess for &Accessor<StoreData> {
    fn with_data<T>(&mut self, work: impl FnOnce(&mut StoreData) -> T) -> T {
        self.with(|mut store| work(store.get()))
    }

    /// These fields are local, so the listing is pending only to let other tasks run.
    fn own_fields<'a>(&'a mut self, after: &'a str) -> Page<'a> {
        let page = self.with_data(|mut data| unconstrained(data.own_fields(after)).now_or_never());
        ready(page.unwrap_or_else(|| Err(internal("the listing of local fields has waited"))))
            .boxed()
    }
}
