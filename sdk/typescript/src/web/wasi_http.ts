// The headers and bodies of `wasi:http` 0.3, for `fetch` and for handlers.
import * as http from "wasi:http/types@0.3.0";

import { fromLatin1, toLatin1 } from "../runtime/encoding.js";
import type { AbortSignal } from "./events.js";
import { ReadableStream, type UnderlyingSource } from "./streams.js";

export type HeaderList = [name: string, value: string][];

interface BodyOptions {
  /** Makes the error of a body that breaks off, from its `error-code`. */
  failure(code: string): Error;
  /** The number of bytes to read before the code asks for them. */
  readAhead: number;
  signal?: AbortSignal;
}

/** The host manages connections and frames bodies, so it takes none of these from a guest. */
export const CONNECTION_HEADERS = [
  "connection",
  "content-length",
  "host",
  "keep-alive",
  "transfer-encoding",
];
const { Future } = globalThis.wit;

export function headersOf(message: http.Request | http.Response): HeaderList {
  const fields = message.getHeaders();
  const entries = fields.copyAll();
  fields[Symbol.dispose]();
  return entries.map(([name, value]) => [name, toLatin1(value)]);
}

/** Throws if the host rejects a header. */
export const toFields = (headers: HeaderList): http.Fields =>
  http.Fields.fromList(headers.map(([name, value]) => [name, fromLatin1(value)]));

export const noTrailers = (): wit.FutureReader<unknown> =>
  Future.from({ tag: "ok", val: null }, Future.RESULT_OPTION_OTHER_ERROR_CODE).readable;

/** The engine qualifies the name if the world also has the `error-code` of `wasi:sockets`. */
const COMPLETION =
  Future.RESULT_VOID_ERROR_CODE ?? Future.RESULT_VOID_WASI_HTTP_TYPES_0_3_0_ERROR_CODE!;

/** The second argument of `consume-body`, which says that the guest has had no error. */
export const success = (): wit.FutureReader<unknown> =>
  Future.from({ tag: "ok" }, COMPLETION).readable;

/** Makes a stream of the result of `consume-body`. It ends only if the body is complete. */
export function bodyStream(
  [stream, end]: http.Body,
  { failure, readAhead, signal }: BodyOptions,
): ReadableStream<Uint8Array> {
  let abort: () => void;
  let isOpen = true;
  let isEnding = false;
  const close = async () => {
    if (!isOpen) return;
    isOpen = false;
    signal?.removeEventListener("abort", abort);
    await stream.return();
    if (!isEnding) end.drop();
  };
  const source: UnderlyingSource<Uint8Array> = {
    start(controller) {
      abort = () => (controller.error(signal!.reason), close());
      if (signal?.aborted) abort();
      else signal?.addEventListener("abort", abort);
    },
    async pull(controller) {
      let part;
      do part = await stream.next();
      while (!part.done && part.value.length === 0);
      if (!isOpen) return;
      if (!part.done) return controller.enqueue(part.value);
      isEnding = true;
      const outcome = await end.read();
      end.drop();
      await close();
      if (outcome.tag === "err") throw failure(outcome.val.tag);
      controller.close();
    },
    cancel: close,
  };
  return new ReadableStream(source, { highWaterMark: readAhead, size: (part) => part.length });
}
