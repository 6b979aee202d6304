//! Implements `oprc:primitives/compression`.

use std::sync::Arc;

use oprc_primitives::compression::{Codec, Flush, Format};
use oprc_system::thread_time;
use oprc_types::limits::MIB;
use wasmtime::Result;
use wasmtime::component::Resource;

use super::compute::{Cost, Reply};
use crate::imports::bindings::primitives::SharedCodec;
use crate::imports::bindings::primitives::oprc::primitives::compression as wit;
use crate::instance::StoreData;

type Handle = Resource<SharedCodec>;

impl wit::Host for StoreData {
    async fn compressor(&mut self, format: wit::Format, level: Option<u8>) -> Reply<Handle> {
        match Codec::compressor(format.into(), level) {
            Ok(codec) => add(self, codec).map(Ok),
            Err(error) => Ok(Err(error.into())),
        }
    }

    async fn decompressor(&mut self, format: wit::Format) -> Result<Handle> {
        add(self, Codec::decompressor(format.into()))
    }
}

fn add(data: &mut StoreData, codec: Codec) -> Result<Handle> {
    data.primitives.codec_bytes += codec.memory_bytes();
    data.memory.count_native(data.primitives.codec_bytes)?;
    Ok(data.table.push(SharedCodec::new(codec.into()))?)
}

impl wit::HostCodec for StoreData {
    async fn push(
        &mut self,
        codec: Handle,
        data: Vec<u8>,
        flush: wit::Flush,
        output_max: u32,
    ) -> Reply<Vec<u8>> {
        let codec = Arc::clone(self.table.get(&codec)?);
        let output_max = (self.memory.mib_max() * MIB).min(output_max as usize);
        let output_bytes = codec.lock().output_bytes_max(data.len()).min(output_max);
        // The whole time, so that a codec which gives up has certainly caused `cpu-limit`.
        let cpu_time = self.execution_time.limit(&self.call);

        let cost = Cost::High(data.len() + output_bytes);
        let work = move || {
            let end = thread_time() + cpu_time;
            codec
                .lock()
                .push(&data, flush.into(), output_max, &|| thread_time() > end)
        };
        self.compute(cost, work).await
    }

    async fn drop(&mut self, codec: Handle) -> Result<()> {
        self.primitives.codec_bytes -= self.table.delete(codec)?.lock().memory_bytes();
        Ok(self.memory.count_native(self.primitives.codec_bytes)?)
    }
}

impl From<wit::Format> for Format {
    fn from(format: wit::Format) -> Self {
        match format {
            wit::Format::Deflate => Self::Deflate,
            wit::Format::Zlib => Self::Zlib,
            wit::Format::Gzip => Self::Gzip,
            wit::Format::Brotli => Self::Brotli,
        }
    }
}

impl From<wit::Flush> for Flush {
    fn from(flush: wit::Flush) -> Self {
        match flush {
            wit::Flush::None => Self::None,
            wit::Flush::Sync => Self::Sync,
            wit::Flush::Finish => Self::Finish,
        }
    }
}
