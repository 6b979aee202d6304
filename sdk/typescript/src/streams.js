// Streams of `wasi:io`.

/** WASI accepts 4,096 bytes in one write. */
const WRITE_BYTES = 4096;
const READ_BYTES = 65_536n;

export function writeAll(stream, bytes) {
  for (let start = 0; start < bytes.length; start += WRITE_BYTES) {
    stream.blockingWriteAndFlush(bytes.subarray(start, start + WRITE_BYTES));
  }
}

export function readToEnd(stream) {
  const parts = [];
  try {
    for (;;) parts.push(stream.blockingRead(READ_BYTES));
  } catch (thrown) {
    if ((thrown?.payload ?? thrown)?.tag !== "closed") throw thrown;
  }
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let start = 0;
  for (const part of parts) {
    bytes.set(part, start);
    start += part.length;
  }
  return bytes;
}
