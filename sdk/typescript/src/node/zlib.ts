// The functions of `node:zlib` for complete buffers.
import { deflate, deflateRaw, gzip, inflate, inflateRaw } from "pako";

import type { Members } from "../json.js";
import { bytesOf, type ByteSource } from "../runtime/encoding.js";
import { Buffer } from "./buffer.js";
import { callBack } from "./callback.js";

const zlib: Members = {};
for (const [name, convert] of Object.entries({
  deflate,
  deflateRaw,
  gzip,
  inflate,
  inflateRaw,
  gunzip: inflate,
  unzip: inflate,
})) {
  const run = (data: string | ByteSource, { maxOutputLength = Infinity, ...options } = {}) => {
    const output = convert(typeof data === "string" ? Buffer.from(data) : bytesOf(data), options);
    if (output.length > maxOutputLength) {
      throw new RangeError(`${name}: the output has more than ${maxOutputLength} bytes`);
    }
    return Buffer.from(output);
  };
  zlib[`${name}Sync`] = run;
  zlib[name] = (...args: unknown[]) => callBack(run, args);
}

export default zlib;
