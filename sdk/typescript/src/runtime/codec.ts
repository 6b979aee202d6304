// The compression of the host, for `node:zlib` and the streams of the web.
import * as compression from "oprc:primitives/compression@0.1.0";
import type { Failure } from "oprc:primitives/types@0.1.0";

import { requireCall } from "../host.js";

/** The engine passes only a signed integer of 32 bits as a `u32`. */
const OUTPUT_MAX = 2 ** 31 - 1;
/** The first byte of gzip. That of zlib cannot have this value. */
const GZIP_MAGIC = 0x1f;

export type Mode =
  | { compress: compression.Format; level?: number }
  | { decompress: compression.Format | "gzip or zlib" };

/** Converts one stream of data. It has memory on the host from its first input to its end. */
export class Codec {
  #mode: Mode;
  #codec: compression.Codec | undefined;

  constructor(mode: Mode) {
    this.#mode = mode;
  }

  /** Returns the next output. Its errors have a `code` of `node:zlib`. */
  push(
    data: Uint8Array,
    flush: compression.Flush,
    outputMax = OUTPUT_MAX,
  ): Uint8Array<ArrayBuffer> {
    requireCall("compression");
    // the format can depend on the first byte
    if (data.length === 0 && flush !== "finish" && "decompress" in this.#mode) {
      return new Uint8Array();
    }

    try {
      this.#codec ??= open(this.#mode, data[0]);
      const output = this.#codec.push(data, flush, Math.min(outputMax, OUTPUT_MAX) | 0);
      if (flush === "finish") this.close();
      return output;
    } catch (error) {
      this.close();
      throw translated(error as Failure);
    }
  }

  /** Discards the state. Further input begins a new stream. */
  close(): void {
    this.#codec?.[Symbol.dispose]();
    this.#codec = undefined;
  }
}

function open(mode: Mode, firstByte?: number): compression.Codec {
  if ("compress" in mode) return compression.compressor(mode.compress, mode.level ?? null);
  if (mode.decompress !== "gzip or zlib") return compression.decompressor(mode.decompress);
  return compression.decompressor(firstByte === GZIP_MAGIC ? "gzip" : "zlib");
}

function translated(error: Failure): Error {
  if (!error.payload) return error;
  const { code, message } = error.payload;
  return code === "too-large"
    ? Object.assign(new RangeError(message), { code: "ERR_BUFFER_TOO_LARGE" })
    : Object.assign(new Error(message), { code: "Z_DATA_ERROR", errno: -3 });
}
