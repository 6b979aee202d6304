// `fetch` over `wasi:http` 0.3.
import { send } from "wasi:http/client@0.3.0";
import * as http from "wasi:http/types@0.3.0";

import { forbidInWorkflow, requireCall } from "../host.js";
import type { Members } from "../json.js";
import { notAvailable } from "../runtime/missing.js";
import { requests } from "../runtime/with_promises.js";
import { saveBeforeEffect } from "../state.js";
import { fromLatin1, toLatin1 } from "../runtime/encoding.js";
import { Headers } from "./headers.js";
import {
  REDIRECTS,
  Request,
  Response,
  STATUSES_WITHOUT_BODY,
  type RequestInput,
  type RequestOptions,
} from "./messages.js";
import { ReadableStream, type ReadableWritablePair, type UnderlyingSource } from "./streams.js";
import { URL } from "./url.js";

/** One request on the wire. Each redirect leads to another one. */
interface Hop {
  url: URL;
  method: string;
  headers: Headers;
  body: Uint8Array;
  signal: Request["signal"];
}

export { Headers, Request, Response };

const METHODS = ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH"];
const REDIRECTS_MAX = 20;
const READ_BYTES = 65_536;
/**
 * The host manages the connection. Compressed responses are not requested, because an interpreter
 * inflates them slowly.
 */
const IGNORED_HEADERS = [
  "accept-encoding",
  "connection",
  "content-length",
  "host",
  "keep-alive",
  "transfer-encoding",
];
const BODY_HEADERS = ["content-encoding", "content-language", "content-location", "content-type"];
const CREDENTIAL_HEADERS = ["authorization", "cookie", "proxy-authorization"];
const { Future, Stream } = globalThis.wit;

export function fetch(input: RequestInput, options?: RequestOptions): Promise<Response> {
  requireCall("fetch()");
  forbidInWorkflow("fetch()", "flow.task");
  const response = follow(input, options);
  const forget = (): boolean => requests.delete(ended);
  const ended = response.then(forget, forget);
  requests.add(ended);
  // a promise of its own, because `response` counts as handled now
  return response.then();
}

/** Sends a request, and follows its redirects. */
async function follow(input: RequestInput, options?: RequestOptions): Promise<Response> {
  const request = new Request(input, options);
  const { headers, signal } = request;
  let { method } = request;
  let url = new URL(request.url);
  let body = await request.bytes();
  const remove = (names: string[]) => names.forEach((name) => headers.delete(name));
  remove(IGNORED_HEADERS);
  if (!headers.has("accept")) headers.set("accept", "*/*");
  if (!headers.has("user-agent")) headers.set("user-agent", navigator.userAgent);
  for (let count = 0; count <= REDIRECTS_MAX; count++) {
    const response = await exchange({ url, method, headers, body, signal });
    const location = REDIRECTS.includes(response.status) ? response.headers.get("location") : null;
    if (location === null || request.redirect === "manual") {
      return Object.assign(response, {
        type: "basic",
        url: url.href.split("#")[0],
        redirected: count > 0,
      });
    }
    await response.body?.cancel();
    if (request.redirect === "error") throw failure(url, "unexpected-redirect");
    if (response.status === 303 ? method !== "HEAD" : response.status < 303 && method === "POST") {
      method = "GET";
      body = new Uint8Array();
      remove(BODY_HEADERS);
    }
    const target = new URL(location, url);
    if (target.origin !== url.origin) remove(CREDENTIAL_HEADERS);
    url = target;
  }
  throw failure(url, "too-many-redirects");
}

async function exchange(request: Hop): Promise<Response> {
  const { url, method, signal } = request;
  if (!["http:", "https:"].includes(url.protocol)) {
    throw notAvailable(`fetch of a ${url.protocol} URL`);
  }
  if (signal.aborted) throw signal.reason;
  saveBeforeEffect();
  const pending = send(outgoing(request));
  const cancel = () => pending.cancel?.();
  signal.addEventListener("abort", cancel);
  let incoming;
  try {
    incoming = await pending;
  } catch (thrown) {
    const error = ((thrown as Members).payload ?? thrown) as wit.Variant;
    throw signal.aborted ? signal.reason : failure(url, error.tag);
  } finally {
    signal.removeEventListener("abort", cancel);
  }
  const status = incoming.getStatusCode();
  const fields = incoming.getHeaders();
  const headers = new Headers(
    fields.copyAll().map(([name, value]): [string, string] => [name, toLatin1(value)]),
  );
  fields[Symbol.dispose]();
  const body = bodyOf(incoming, request);
  const isEmpty = method === "HEAD" || STATUSES_WITHOUT_BODY.includes(status);
  const content = isEmpty ? null : decoded(body, headers.get("content-encoding")?.toLowerCase());
  return Object.assign(new Response(content), { headers, status });
}

function decoded(body: ReadableStream<Uint8Array>, coding = ""): ReadableStream<Uint8Array> {
  if (!["br", "deflate", "gzip", "zstd"].includes(coding)) return body;
  if (!globalThis.DecompressionStream) {
    throw notAvailable(
      `a response in ${coding} for code that does not mention DecompressionStream`,
    );
  }
  // The global is that of compression.ts, so it has the streams of the polyfill.
  const decoder: unknown = new DecompressionStream(coding as CompressionFormat);
  return body.pipeThrough(decoder as ReadableWritablePair<Uint8Array, Uint8Array>);
}

function outgoing({ url, method, headers, body }: Hop): http.Request {
  const attempt = <T>(code: string, call: () => T) => {
    try {
      return call();
    } catch {
      throw failure(url, code);
    }
  };
  const entries = [...headers];
  // some servers reject these methods without a length
  if (body.length > 0 || ["POST", "PUT", "PATCH"].includes(method)) {
    entries.push(["content-length", String(body.length)]);
  }
  const fields = attempt("invalid-header", () =>
    http.Fields.fromList(entries.map(([name, value]) => [name, fromLatin1(value)])),
  );
  const contents = body.length > 0 ? Stream.from([body], Stream.U8).readable : null;
  const trailers = Future.from(
    { tag: "ok", val: null },
    Future.RESULT_OPTION_OTHER_ERROR_CODE,
  ).readable;
  const [request, sent] = http.Request.new(fields, contents, trailers, null);
  // the response says whether the request has failed
  sent.drop();
  const witMethod = METHODS.includes(method)
    ? { tag: method.toLowerCase() }
    : { tag: "other", val: method };
  attempt("HTTP-request-method-invalid", () => request.setMethod(witMethod));
  attempt("HTTP-request-URI-invalid", () => {
    request.setScheme({ tag: url.protocol.slice(0, -1).toUpperCase() });
    request.setAuthority(url.host);
    request.setPathWithQuery(url.pathname + url.search);
  });
  return request;
}

/**
 * The body of a response. It is read ahead, so that a short one frees its connection even if the
 * class ignores it.
 */
function bodyOf(incoming: http.Response, { url, signal }: Hop): ReadableStream<Uint8Array> {
  const [stream, end] = http.Response.consumeBody(
    incoming,
    Future.from({ tag: "ok" }, Future.RESULT_VOID_ERROR_CODE).readable,
  );
  let abort: () => void;
  let isOpen = true;
  let isEnding = false;
  const close = async () => {
    if (!isOpen) return;
    isOpen = false;
    signal.removeEventListener("abort", abort);
    await stream.return();
    if (!isEnding) end.drop();
  };
  const source: UnderlyingSource<Uint8Array> = {
    start(controller) {
      abort = () => (controller.error(signal.reason), close());
      if (signal.aborted) abort();
      else signal.addEventListener("abort", abort);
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
      if (outcome.tag === "err") throw failure(url, outcome.val.tag);
      controller.close();
    },
    cancel: close,
  };
  return new ReadableStream(source, { highWaterMark: READ_BYTES, size: (part) => part.length });
}

/** The error shows only the origin, because the rest of a URL may contain a secret. */
function failure(url: URL, code: string): TypeError {
  const advice =
    code === "HTTP-request-denied"
      ? ": add the origin to `http` of [class.allow] in oprc.toml, below this class"
      : "";
  return new TypeError(`fetch ${url.origin}: ${code}${advice}`, { cause: { code } });
}
