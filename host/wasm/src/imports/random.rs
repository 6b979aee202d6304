//! Implements `wasi:random/random` of WASI 0.2 and 0.3 with the generator of `wasmtime_wasi`, and
//! notes which UUIDs the run can have generated.

use wasmtime::Result;
use wasmtime_wasi::WasiView as _;
use wasmtime_wasi::p2::bindings::random::random as p2;
use wasmtime_wasi::p3::bindings::random::random as p3;

use crate::instance::StoreData;
use crate::journal::random_bytes;

impl p2::Host for StoreData {
    fn get_random_bytes(&mut self, len: u64) -> Result<Vec<u8>> {
        random_bytes(self.ctx().ctx.random(), len).inspect(|bytes| note(self, bytes))
    }

    fn get_random_u64(&mut self) -> Result<u64> {
        p2::Host::get_random_u64(self.ctx().ctx.random())
    }
}

impl p3::Host for StoreData {
    fn get_random_bytes(&mut self, len: u64) -> Result<Vec<u8>> {
        random_bytes(self.ctx().ctx.random(), len).inspect(|bytes| note(self, bytes))
    }

    fn get_random_u64(&mut self) -> Result<u64> {
        p3::Host::get_random_u64(self.ctx().ctx.random())
    }
}

fn note(data: &mut StoreData, bytes: &[u8]) {
    if let Ok(random) = bytes.try_into() {
        data.uuids.get_or_insert_default().add(random);
        if let Some(uuids) = data.access.generated_uuids() {
            uuids.add(random);
        }
    }
}
