// Translates the options of `node:zlib`. Those that only tune speed or size have no effect.
import type { BrotliOptions, ZlibOptions } from "node:zlib";
import type { Flush } from "oprc:primitives/compression@0.1.0";
import * as constants from "unenv/node/internal/zlib/constants";

import { Codec, type Mode } from "../../runtime/codec.js";
import { notAvailable } from "../../runtime/missing.js";

export type Options = ZlibOptions & BrotliOptions;

/** The classes of the module. Its functions have similar names. */
export const MODES: Record<string, Mode> = {
  BrotliCompress: { compress: "brotli" },
  BrotliDecompress: { decompress: "brotli" },
  Deflate: { compress: "zlib" },
  DeflateRaw: { compress: "deflate" },
  Gunzip: { decompress: "gzip" },
  Gzip: { compress: "gzip" },
  Inflate: { decompress: "zlib" },
  InflateRaw: { decompress: "deflate" },
  Unzip: { decompress: "gzip or zlib" },
};

const isBrotli = (mode: Mode) =>
  ("compress" in mode ? mode.compress : mode.decompress) === "brotli";

/** Translates a constant such as `Z_SYNC_FLUSH`. */
export function flushOf(mode: Mode, kind: number | undefined, fallback: Flush): Flush {
  if (kind === undefined) return fallback;
  if (kind === constants.Z_NO_FLUSH) return "none";
  const finish = isBrotli(mode) ? constants.BROTLI_OPERATION_FINISH : constants.Z_FINISH;
  return kind === finish ? "finish" : "sync";
}

function levelOf(mode: Mode, { level, params }: Options): number | undefined {
  const value = isBrotli(mode) ? params?.[constants.BROTLI_PARAM_QUALITY] : level;
  if (value === undefined || value === constants.Z_DEFAULT_COMPRESSION) return undefined;

  const max = isBrotli(mode) ? constants.BROTLI_MAX_QUALITY : constants.Z_MAX_LEVEL;
  if (typeof value === "number" && value >= 0 && value <= max) return Math.trunc(value);
  const error = new RangeError(`the level of compression must be from 0 to ${max}, not ${value}`);
  throw Object.assign(error, { code: "ERR_OUT_OF_RANGE" });
}

export function codecFor(mode: Mode, options: Options): Codec {
  for (const name of ["dictionary", "info"] as const) {
    if (options[name]) throw notAvailable(`the option ${name} of node:zlib`);
  }
  if ("decompress" in mode) return new Codec(mode);

  // a reader with a smaller window could not read the output
  const { windowBits = constants.Z_MAX_WINDOWBITS } = options;
  if (windowBits !== constants.Z_MAX_WINDOWBITS) {
    throw notAvailable(`compression with windowBits other than ${constants.Z_MAX_WINDOWBITS}`);
  }
  return new Codec({ ...mode, level: levelOf(mode, options) });
}
