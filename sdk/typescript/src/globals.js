// The globals that classes may expect, and that QuickJS does not have.
import { getStderr } from "wasi:cli/stderr@0.2.12";
import { getStdout } from "wasi:cli/stdout@0.2.12";
import { getRandomU64 } from "wasi:random/random@0.2.12";

import { fetch, Headers } from "./fetch.js";
import { QueuedPromise, queueJob } from "./promise.js";
import { writeAll } from "./streams.js";

/** UTF-8 with the native functions of QuickJS: loops over characters are slow in an interpreter. */
class TextEncoder {
  encode(text = "") {
    return Uint8Array.fromBase64(btoa(unescape(encodeURIComponent(String(text).toWellFormed()))));
  }
}

class TextDecoder {
  decode(bytes = new Uint8Array()) {
    return decodeURIComponent(escape(atob(bytes.toBase64())));
  }
}

const text = (value) => (typeof value === "string" ? value : (inspect(value) ?? String(value)));

function inspect(value) {
  if (value instanceof Error) return `${value}\n${value.stack}`;
  return JSON.stringify(value, (_key, member) => (typeof member === "bigint" ? `${member}n` : member));
}

const writer = (stream) => (...values) => {
  writeAll(stream(), new TextEncoder().encode(`${values.map(text).join(" ")}\n`));
};

const log = writer(getStdout);
const error = writer(getStderr);

Object.assign(globalThis, { TextDecoder, TextEncoder, console: { log, info: log, debug: log, warn: error, error } });
Object.assign(globalThis, { fetch, Headers, Promise: QueuedPromise, queueMicrotask: queueJob });
// the state of the built-in generator is part of the component, so its numbers would be the same in each call
Math.random = () => Number(getRandomU64() >> 11n) / 2 ** 53;
