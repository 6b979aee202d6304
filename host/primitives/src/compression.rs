//! Compresses and decompresses data that arrives in pieces.

use std::io::{self, Write};

use brotli::enc::StandardAlloc;
use brotli::enc::encode::{BrotliEncoderOperation, BrotliEncoderStateStruct};
use brotli::{BrotliDecompressStream, BrotliResult, BrotliState};
use flate2::write::{GzEncoder, MultiGzDecoder};
use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

use crate::error::{Error, Result, check_limit, invalid_data};

const MIB: usize = 1024 * 1024;
/// The most input and output of one step. The limits are checked between steps.
const STEP_BYTES: usize = 32 * 1024;
/// Deflate needs 2 bits for a repetition of 258 bytes.
const DEFLATE_EXPANSION_MAX: usize = 1032;
const DEFAULT_LEVEL: u8 = 6;
/// A window of 1 MiB, which keeps the memory and the steps of the compressor small.
const BROTLI_WINDOW_BITS: i32 = 20;

/// A format of compressed data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// RFC 1951, without a header.
    Deflate,
    /// RFC 1950.
    Zlib,
    /// RFC 1952, with any number of members.
    Gzip,
    /// RFC 7932.
    Brotli,
}

/// What follows a piece of input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flush {
    None,
    /// The output so far can be decompressed.
    Sync,
    /// The end of the data.
    Finish,
}

/// A compressor or a decompressor.
pub struct Codec {
    /// `None` after the last input or an error.
    engine: Option<Box<dyn Engine>>,
    /// A decompressor has seen the end of the data.
    has_ended: bool,
    memory_bytes: usize,
    /// The most bytes of output for one of input.
    expansion: usize,
}

impl Codec {
    /// `level` is from 0 to 9, for Brotli to 11.
    pub fn compressor(format: Format, level: Option<u8>) -> Result<Self> {
        let level = level.unwrap_or(DEFAULT_LEVEL);
        let level_max = if format == Format::Brotli { 11 } else { 9 };
        check_limit("the level of compression", level.into(), level_max)?;

        let effort = Compression::new(level.into());
        Ok(match format {
            Format::Deflate => Self::new(Compress::new(effort, false), MIB / 2),
            Format::Zlib => Self::new(Compress::new(effort, true), MIB / 2),
            Format::Gzip => Self::new(GzEncoder::new(Vec::new(), effort), MIB / 2),
            Format::Brotli => {
                let mut encoder = BrotliEncoderStateStruct::new(StandardAlloc::default());
                encoder.params.quality = level.into();
                encoder.params.lgwin = BROTLI_WINDOW_BITS;
                Self::new(
                    encoder,
                    if level > DEFAULT_LEVEL {
                        40 * MIB
                    } else {
                        12 * MIB
                    },
                )
            }
        })
    }

    /// Begins to read data in this format.
    pub fn decompressor(format: Format) -> Self {
        let codec = match format {
            Format::Deflate => Self::new(Decompress::new(false), MIB / 8),
            Format::Zlib => Self::new(Decompress::new(true), MIB / 8),
            Format::Gzip => Self::new(MultiGzDecoder::new(Vec::new()), MIB / 8),
            Format::Brotli => {
                // Only the strict decoder limits the window to the 16 MiB of the standard.
                let heap = StandardAlloc::default();
                Self::new(BrotliState::new_strict(heap, heap, heap), 17 * MIB)
            }
        };
        let expansion = match format {
            Format::Brotli => usize::MAX,
            _ => DEFLATE_EXPANSION_MAX,
        };
        Self { expansion, ..codec }
    }

    fn new(engine: impl Engine + 'static, memory_bytes: usize) -> Self {
        Self {
            engine: Some(Box::new(engine)),
            has_ended: false,
            memory_bytes,
            expansion: 1,
        }
    }

    /// An estimate of the most memory that the codec needs, besides its input and output.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// An estimate of the most output for an input of this size.
    pub fn output_bytes_max(&self, input_bytes: usize) -> usize {
        input_bytes.saturating_mul(self.expansion)
    }

    /// Returns the output for the next input.
    ///
    /// # Errors
    /// [`Error::TooLarge`] beyond `output_max` bytes, or as soon as `is_late` returns true.
    /// [`Error::InvalidData`] for corrupt or incomplete data, and for bytes after its end.
    pub fn push(
        &mut self,
        mut input: &[u8],
        flush: Flush,
        output_max: usize,
        is_late: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>> {
        let mut engine = self
            .engine
            .take()
            .ok_or_else(|| invalid_data("the stream has ended"))?;
        let mut output = Vec::new();
        let mut buffer = vec![0; STEP_BYTES];

        // The flush follows when the engine has passed on all that it can without one.
        let mut mode = Flush::None;
        while !self.has_ended {
            let piece = &input[..input.len().min(STEP_BYTES)];
            let step = engine
                .step(piece, &mut buffer, mode)
                .map_err(invalid_data)?;
            input = &input[step.read..];
            output.extend_from_slice(&buffer[..step.written]);
            self.has_ended = step.has_ended;

            if output.len() > output_max {
                return Err(Error::TooLarge(format!(
                    "the output has more than {output_max} bytes"
                )));
            }
            if is_late() {
                return Err(Error::TooLarge("the data takes too long".to_owned()));
            }

            // Each further flush would write an empty block.
            let is_flushed = mode == Flush::Sync && step.written < STEP_BYTES;
            if is_flushed || step.read + step.written == 0 {
                if mode == flush || !input.is_empty() {
                    break;
                }
                mode = flush;
            }
        }

        if !input.is_empty() {
            return Err(invalid_data(
                "there are bytes after the end of the compressed data",
            ));
        }
        if flush != Flush::Finish {
            self.engine = Some(engine);
        } else if !self.has_ended {
            return Err(invalid_data("the compressed data is incomplete"));
        }
        Ok(output)
    }
}

/// The state of a library.
trait Engine: Send {
    /// Converts some of `input` into `output`.
    fn step(&mut self, input: &[u8], output: &mut [u8], flush: Flush) -> io::Result<Step>;
}

#[derive(Default)]
struct Step {
    read: usize,
    written: usize,
    /// The last byte of the output has been written.
    has_ended: bool,
}

impl Engine for Compress {
    fn step(&mut self, input: &[u8], output: &mut [u8], flush: Flush) -> io::Result<Step> {
        let flush = match flush {
            Flush::None => FlushCompress::None,
            Flush::Sync => FlushCompress::Sync,
            Flush::Finish => FlushCompress::Finish,
        };
        let read_before = self.total_in();
        let written_before = self.total_out();

        let status = self.compress(input, output, flush)?;
        Ok(Step {
            read: (self.total_in() - read_before) as usize,
            written: (self.total_out() - written_before) as usize,
            has_ended: status == Status::StreamEnd,
        })
    }
}

impl Engine for Decompress {
    fn step(&mut self, input: &[u8], output: &mut [u8], _: Flush) -> io::Result<Step> {
        let read_before = self.total_in();
        let written_before = self.total_out();

        let status = self.decompress(input, output, FlushDecompress::None)?;
        Ok(Step {
            read: (self.total_in() - read_before) as usize,
            written: (self.total_out() - written_before) as usize,
            has_ended: status == Status::StreamEnd,
        })
    }
}

impl Engine for GzEncoder<Vec<u8>> {
    fn step(&mut self, input: &[u8], output: &mut [u8], flush: Flush) -> io::Result<Step> {
        let mut read = 0;
        match flush {
            Flush::None if input.is_empty() => {}
            Flush::None => read = self.write(input)?,
            Flush::Sync => self.flush()?,
            Flush::Finish => self.try_finish()?,
        }
        Ok(drain(self.get_mut(), output, read, flush))
    }
}

impl Engine for MultiGzDecoder<Vec<u8>> {
    fn step(&mut self, input: &[u8], output: &mut [u8], flush: Flush) -> io::Result<Step> {
        let mut read = 0;
        match flush {
            Flush::Finish => self.try_finish()?,
            _ if !self.get_ref().is_empty() => {}
            _ if input.is_empty() => self.flush()?,
            _ => read = self.write(input)?,
        }
        Ok(drain(self.get_mut(), output, read, flush))
    }
}

/// Ends a step of gzip, which the library has only as a writer.
fn drain(pending: &mut Vec<u8>, output: &mut [u8], read: usize, flush: Flush) -> Step {
    let written = pending.len().min(output.len());
    output[..written].copy_from_slice(pending.drain(..written).as_slice());
    Step {
        read,
        written,
        has_ended: flush == Flush::Finish && pending.is_empty(),
    }
}

/// The library's writer would go on to compress when it is dropped, on any thread.
impl Engine for BrotliEncoderStateStruct<StandardAlloc> {
    fn step(&mut self, input: &[u8], output: &mut [u8], flush: Flush) -> io::Result<Step> {
        let operation = match flush {
            Flush::None => BrotliEncoderOperation::BROTLI_OPERATION_PROCESS,
            Flush::Sync => BrotliEncoderOperation::BROTLI_OPERATION_FLUSH,
            Flush::Finish => BrotliEncoderOperation::BROTLI_OPERATION_FINISH,
        };
        let mut step = Step::default();

        let is_ok = self.compress_stream(
            operation,
            &mut input.len(),
            input,
            &mut step.read,
            &mut output.len(),
            output,
            &mut step.written,
            &mut None,
            &mut |_, _, _, _| {},
        );
        step.has_ended = self.is_finished();
        is_ok
            .then_some(step)
            .ok_or_else(|| io::Error::other("Brotli cannot compress the data"))
    }
}

impl Engine for BrotliState<StandardAlloc, StandardAlloc, StandardAlloc> {
    fn step(&mut self, input: &[u8], output: &mut [u8], _: Flush) -> io::Result<Step> {
        let mut step = Step::default();
        let result = BrotliDecompressStream(
            &mut input.len(),
            &mut step.read,
            input,
            &mut output.len(),
            &mut step.written,
            output,
            &mut 0,
            self,
        );
        if matches!(result, BrotliResult::ResultFailure) {
            return Err(io::Error::other("the data is not valid Brotli"));
        }
        step.has_ended = matches!(result, BrotliResult::ResultSuccess);
        Ok(step)
    }
}
