// Makes real streams of the hashes, ciphers and signers. See incremental.ts.
import { Transform, type TransformCallback } from "node:stream";

import { Incremental } from "./incremental.js";

function step(work: () => unknown, done: TransformCallback): void {
  let result;
  try {
    result = work();
  } catch (error) {
    return done(error as Error);
  }
  done(null, result instanceof Uint8Array && result.length > 0 ? result : undefined);
}

const STATES = ["_readableState", "_writableState"];

function startStream(target: Incremental): void {
  for (const name of STATES) Object.defineProperty(target, name, { writable: true });
  Transform.call(target as Incremental & Transform, {
    transform: (chunk, _, done) => step(() => target.update(chunk), done),
    flush: (done) => step(() => target.lastOutput(), done),
  });
}

Object.setPrototypeOf(Incremental.prototype, Transform.prototype);

// The state of a stream costs more than a short hash, so it is made at its first use.
for (const name of STATES) {
  Object.defineProperty(Incremental.prototype, name, {
    get() {
      startStream(this);
      return this[name];
    },
  });
}
