// `fetch` over `wasi:http` 0.3.
import { send } from "wasi:http/client@0.3.0";
import * as http from "wasi:http/types@0.3.0";

import { forbidInWorkflow, requireCall } from "../host.js";
import type { Members } from "../json.js";
import { notAvailable } from "../runtime/missing.js";
import { requests } from "../runtime/with_promises.js";
import { saveBeforeEffect } from "../state.js";
import { DecompressionStream } from "./compression.js";
import { Headers } from "./headers.js";
import { Request, type RequestInput, type RequestOptions } from "./request.js";
import { platformResponse, REDIRECTS, Response, STATUSES_WITHOUT_BODY } from "./response.js";
import type { ReadableStream } from "./streams.js";
import { URL } from "./url.js";
import {
  bodyStream,
  CONNECTION_HEADERS,
  headersOf,
  noTrailers,
  success,
  toFields,
} from "./wasi_http.js";

/** One request on the wire. Each redirect leads to another one. */
interface Hop {
  url: URL;
  method: string;
  headers: Headers;
  body: Uint8Array;
  signal: Request["signal"];
  redirected: boolean;
}

export { Headers, Request, Response };

const METHODS = ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH"];
const REDIRECTS_MAX = 20;
/** A short response frees its connection even if the class ignores its body. */
const READ_AHEAD_BYTES = 65_536;
/** Compressed responses are not requested, because not every component has the decoder. */
const IGNORED_HEADERS = [...CONNECTION_HEADERS, "accept-encoding"];
const BODY_HEADERS = ["content-encoding", "content-language", "content-location", "content-type"];
const CREDENTIAL_HEADERS = ["authorization", "cookie", "proxy-authorization"];
const { Stream } = globalThis.wit;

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
  if (request.integrity) throw notAvailable("the option `integrity` of a request");
  const { headers, signal } = request;
  let { method } = request;
  let url = new URL(request.url);
  let body = await request.bytes();
  const remove = (names: string[]) => names.forEach((name) => headers.delete(name));
  remove(IGNORED_HEADERS);
  if (!headers.has("accept")) headers.set("accept", "*/*");
  if (!headers.has("user-agent")) headers.set("user-agent", navigator.userAgent);
  for (let count = 0; count <= REDIRECTS_MAX; count++) {
    const response = await exchange({ url, method, headers, body, signal, redirected: count > 0 });
    const location = REDIRECTS.includes(response.status) ? response.headers.get("location") : null;
    if (location === null || request.redirect === "manual") return response;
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
  const { url, method, signal, redirected } = request;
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
  const headers = new Headers(headersOf(incoming));
  const body = bodyStream(http.Response.consumeBody(incoming, success()), {
    failure: (code) => failure(url, code),
    readAhead: READ_AHEAD_BYTES,
    signal,
  });
  const isEmpty = method === "HEAD" || STATUSES_WITHOUT_BODY.includes(status);
  const content = isEmpty ? null : decoded(body, headers);
  const [address] = url.href.split("#");
  return platformResponse(content, headers, { type: "basic", url: address, redirected, status });
}

/**
 * Decompresses a body. It removes the headers that describe the compressed one, because a handler
 * can pass the response on to its client.
 */
function decoded(body: ReadableStream<Uint8Array>, headers: Headers): ReadableStream<Uint8Array> {
  const coding = headers.get("content-encoding")?.toLowerCase() ?? "";
  if (!["br", "deflate", "gzip", "zstd"].includes(coding)) return body;
  headers.delete("content-encoding");
  headers.delete("content-length");
  return body.pipeThrough(new DecompressionStream(coding === "br" ? "brotli" : coding));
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
  const fields = attempt("invalid-header", () => toFields(entries));
  const contents = body.length > 0 ? Stream.from([body], Stream.U8).readable : null;
  const [request, sent] = http.Request.new(fields, contents, noTrailers(), null);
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

/** The error shows only the origin, because the rest of a URL may contain a secret. */
function failure(url: URL, code: string): TypeError {
  const advice =
    code === "HTTP-request-denied"
      ? ": add the origin to `http` of [class.allow] in oprc.toml, below this class"
      : "";
  return new TypeError(`fetch ${url.origin}: ${code}${advice}`, { cause: { code } });
}
