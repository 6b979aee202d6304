// `node:zlib` for complete buffers. streams.ts adds the rest, for code that mentions it.
import { codes } from "unenv/node/internal/zlib/codes";
import * as constants from "unenv/node/internal/zlib/constants";

import type { Members } from "../../json.js";
import { bytesOf, type ByteSource } from "../../runtime/encoding.js";
import { Buffer } from "../buffer.js";
import { callBack } from "../callback.js";
import { codecFor, flushOf, MODES, type Options } from "./options.js";

type Input = string | ByteSource;

const inputOf = (data: Input) => bytesOf(typeof data === "string" ? Buffer.from(data) : data);

/** The remainder of each byte; see RFC 1952, section 8. */
const CRC_TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? 0xedb88320 ^ (crc >>> 1) : crc >>> 1;
  return crc;
});

function crc32(data: Input, previous = 0): number {
  const bytes = inputOf(data);
  const { length } = bytes;
  let crc = ~previous;
  for (let at = 0; at < length; at++) crc = CRC_TABLE[(crc ^ bytes[at]) & 0xff] ^ (crc >>> 8);
  return ~crc >>> 0;
}

const zlib: Members = { ...constants, constants: { ...constants }, codes, crc32 };

for (const [className, mode] of Object.entries(MODES)) {
  const run = (data: Input, options?: Options | null) => {
    const codec = codecFor(mode, options ?? {});
    const flush = flushOf(mode, options?.finishFlush, "finish");
    const output = codec.push(inputOf(data), flush, options?.maxOutputLength);
    codec.close();
    return Buffer.from(output.buffer);
  };
  const name = className[0].toLowerCase() + className.slice(1);
  zlib[`${name}Sync`] = run;
  zlib[name] = (...args: unknown[]) => callBack(run, args);
}

export default zlib;
