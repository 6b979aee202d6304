// Adds the streams to `node:zlib`.
import { finished, Transform, type TransformCallback } from "node:stream";
import type { Flush } from "oprc:primitives/compression@0.1.0";

import type { Codec, Mode } from "../../runtime/codec.js";
import { bytesOf } from "../../runtime/encoding.js";
import { missing } from "../../runtime/missing.js";
import { Buffer } from "../buffer.js";
import zlib from "./index.js";
import { codecFor, flushOf, MODES, type Options } from "./options.js";

class ZlibStream extends Transform {
  bytesWritten = 0;
  params = missing("params() of a stream of node:zlib");
  #mode: Mode;
  #options: Options;
  #codec: Codec;
  /** A flush waits among the writes, as an empty chunk. */
  #flushes = new WeakMap<object, Flush>();
  #isFinished = false;

  constructor(mode: Mode, options: Options) {
    // `flush` has another meaning for a `Transform`
    super({ ...options, flush: undefined });
    this.#mode = mode;
    this.#options = options;
    this.#codec = codecFor(mode, options);
  }

  flush(kind?: number | (() => void), callback?: () => void): void {
    if (typeof kind === "function") return this.flush(undefined, kind);
    if (!this.writableEnded) {
      const marker = Buffer.alloc(0);
      this.#flushes.set(marker, flushOf(this.#mode, kind, "sync"));
      this.write(marker, callback);
    } else if (callback) {
      finished(this, { readable: false }, callback);
    }
  }

  reset(): void {
    this.#codec.close();
    this.#isFinished = false;
  }

  close(callback?: () => void): void {
    if (callback) finished(this, callback);
    this.destroy();
  }

  override _transform(chunk: Uint8Array, _encoding: string, done: TransformCallback): void {
    this.bytesWritten += chunk.length;
    const flush = this.#flushes.get(chunk) ?? flushOf(this.#mode, this.#options.flush, "none");
    this.#convert(bytesOf(chunk), flush, done);
  }

  override _flush(done: TransformCallback): void {
    this.#convert(new Uint8Array(), flushOf(this.#mode, this.#options.finishFlush, "finish"), done);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#codec.close();
    done(error);
  }

  #convert(input: Uint8Array, flush: Flush, done: TransformCallback): void {
    if (this.#isFinished) return done(input.length > 0 ? new Error("write after Z_FINISH") : null);
    this.#isFinished = flush === "finish";

    let output;
    try {
      output = this.#codec.push(input, flush);
    } catch (error) {
      return done(error as Error);
    }
    done(null, output.length > 0 ? Buffer.from(output.buffer) : undefined);
  }
}

for (const [name, mode] of Object.entries(MODES)) {
  class Stream extends ZlibStream {
    constructor(options?: Options | null) {
      super(mode, options ?? {});
    }
  }
  zlib[name] = Object.defineProperty(Stream, "name", { value: name });
  zlib[`create${name}`] = (options?: Options) => new Stream(options);
}
