// In Node.js, hashes, ciphers and signers are streams. Those are large and need promises, so the
// build adds streams.ts only if the code mentions pipes or events.
import { NO_BYTES } from "../../runtime/crypto.js";
import { concat } from "../../runtime/encoding.js";
import { output, type Input } from "./arguments.js";

/** The methods of a stream that work without events. */
abstract class SynchronousStream {
  #unread: Uint8Array[] = [];
  #encoding?: string;

  /** A cipher returns its output. */
  abstract update(data: Input, encoding?: string): unknown;
  /** Returns the output at the end of the stream. */
  abstract lastOutput(): Uint8Array;

  write(data: Input, ...rest: unknown[]): boolean {
    const result = this.update(data, typeof rest[0] === "string" ? rest[0] : undefined);
    if (result instanceof Uint8Array) this.#unread.push(result);
    notify(rest.at(-1));
    return true;
  }

  end(...args: unknown[]): this {
    const [data, encoding] = args.filter((argument) => typeof argument !== "function");
    if (data) this.write(data as Input, encoding);
    this.#unread.push(this.lastOutput());
    notify(args.at(-1));
    return this;
  }

  setEncoding(encoding: string): this {
    this.#encoding = encoding;
    return this;
  }

  read(size = Infinity) {
    const bytes = concat(this.#unread);
    this.#unread = [bytes.subarray(size)];
    return bytes.length > 0 ? output(bytes.subarray(0, size), this.#encoding) : null;
  }
}

function notify(callback: unknown): void {
  if (typeof callback === "function") queueMicrotask(() => callback());
}

/** Takes its input in pieces. streams.ts replaces its base class with `Transform`. */
export abstract class Incremental extends SynchronousStream {
  lastOutput(): Uint8Array {
    return NO_BYTES;
  }
}
