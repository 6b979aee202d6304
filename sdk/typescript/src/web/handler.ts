// The export `wasi:http/handler`, which passes a `Request` to the `fetch` of a class.
//
// A run has three stages:
// 1. The handler makes its `Response`, and the export returns the status and the headers.
// 2. The body is written, while the code that produces it goes on.
// 3. The instance exits. Otherwise the host would wait for its timers and connections.
//
// If the client leaves, the handler goes on: `request.signal` is aborted, and a stream ends.
//
// An exception in any stage ends the run, so a client cannot take a part of a body for all of it.
import { exit } from "wasi:cli/exit@0.2.12";
import * as http from "wasi:http/types@0.3.0";

import { config } from "../context.js";
import { shown } from "../errors.js";
import { host } from "../host.js";
import { fail } from "../runtime/failure.js";
import { missing } from "../runtime/missing.js";
import { allowUnfinishedWork, complete, failOnRejections } from "../runtime/with_promises.js";
import { forEachChunk, takeContent, type Content } from "./body.js";
import { AbortController, type AbortSignal } from "./events.js";
import { METHODS_WITHOUT_BODY, Request, RequestLine } from "./request.js";
import { Response } from "./response.js";
import { ReadableStream } from "./streams.js";
import { setTimeout } from "./timers.js";
import {
  bodyStream,
  CONNECTION_HEADERS,
  headersOf,
  noTrailers,
  success,
  toFields,
  type HeaderList,
} from "./wasi_http.js";

/** The arguments are those of Cloudflare Workers, which frameworks expect. */
interface Application {
  fetch(request: Request, env: object, context: object): unknown;
}

type FindApplication = (className: string) => Application;

const CLASS_HEADER = "oprc-class";
/** The host adds these to the headers of the sender. */
const ROUTE_HEADERS = [
  CLASS_HEADER,
  "oprc-base-path",
  "spin-component-route",
  "spin-full-url",
  "spin-path-info",
];
/** A response that was fetched from another server can have these. They concern only that hop. */
const HOP_HEADERS = [...CONNECTION_HEADERS, "proxy-authenticate", "proxy-connection", "upgrade"];
/** How often a handler looks whether its client has left, once it can be interested in that. */
const POLL_MS = 100;
const { Stream } = globalThis.wit;

const valueOf = (name: string | symbol) => (typeof name === "string" ? config(name) : undefined);

/** The configuration and the secrets of the class. */
const env = new Proxy(
  {},
  {
    get: (assigned, name) => Reflect.get(assigned, name) ?? valueOf(name),
    has: (assigned, name) => name in assigned || valueOf(name) !== undefined,
  },
);

const executionContext = {
  waitUntil() {
    throw new Error(
      "waitUntil is not available, because a handler ends with its response; " +
        "await the work, or call a method that starts a task",
    );
  },
  passThroughOnException: missing("passThroughOnException"),
};

/** Returns the export. */
export function httpHandler(find: FindApplication) {
  const handle = (incoming: http.Request) =>
    new Promise<http.Response>((sendHead) => {
      allowUnfinishedWork();
      complete(
        () => serve(find, incoming, sendHead),
        () => exit({ tag: "ok" }),
        fail,
      );
    });
  return { handle };
}

async function serve(
  find: FindApplication,
  incoming: http.Request,
  sendHead: (response: http.Response) => void,
): Promise<void> {
  const received = headersOf(incoming);
  const [, className] = received.find(([name]) => name === CLASS_HEADER)!;
  let signal: AbortSignal | undefined;
  const clientLeft = () => (signal ??= watchClient());
  const request = toRequest(incoming, received, clientLeft);

  const response = await find(className).fetch(request, env, executionContext);
  if (!(response instanceof Response)) {
    throw new TypeError(`the fetch of ${className} must return a Response, not ${shown(response)}`);
  }
  if (response.type === "error") {
    throw new TypeError(`the fetch of ${className} has returned Response.error()`);
  }

  const isHead = request.method === "HEAD";
  const content = takeContent(response);
  const fields = responseFields(response, isHead ? lengthOf(response, content) : null);
  const body = content && !isHead ? Stream(Stream.U8) : undefined;
  const [outgoing, sent] = http.Response.new(fields, body?.readable ?? null, noTrailers());
  outgoing.setStatusCode(response.status);
  sendHead(outgoing);

  const isSent = sent.read();
  if (body) {
    // If the code that feeds a stream fails, nothing else would end the wait for its next chunk.
    failOnRejections();
    const write = async (chunk: Uint8Array) => {
      if (chunk.length > 0) await body.writable.writeAll(chunk);
      // Writes without a client do not wait, so they would keep the signal's timer from running.
      if (host("context").hasClientLeft()) await pause(POLL_MS);
    };
    await forEachChunk(
      content,
      write,
      content instanceof ReadableStream ? clientLeft() : undefined,
    );
    body.writable.drop();
  }
  await isSent;
  // The code that has fed the stream may only now continue to its `finally`.
  if (signal?.aborted) await pause(POLL_MS);
}

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Returns a signal that is aborted when the client has left. */
function watchClient(): AbortSignal {
  const controller = new AbortController();
  const check = () => {
    if (host("context").hasClientLeft()) controller.abort();
    else setTimeout(check, POLL_MS);
  };
  check();
  return controller.signal;
}

function toRequest(
  incoming: http.Request,
  received: HeaderList,
  signal: () => AbortSignal,
): Request {
  const { tag, val } = incoming.getMethod();
  const method = tag === "other" ? String(val) : tag.toUpperCase();
  const authority = incoming.getAuthority();
  const url = `${incoming.getScheme().tag.toLowerCase()}://${authority}${incoming.getPathWithQuery()}`;
  const headers = [
    ["host", authority],
    ...received.filter(([name]) => !ROUTE_HEADERS.includes(name)),
  ];
  const body = METHODS_WITHOUT_BODY.includes(method) ? null : requestBody(incoming);
  return new Request(new RequestLine(method, url, signal), { headers, body });
}

/** Nothing is read ahead, so that a handler can refuse an upload before the client sends it. */
const requestBody = (incoming: http.Request) =>
  bodyStream(http.Request.consumeBody(incoming, success()), {
    failure: (code) => new TypeError(`the request's body broke off: ${code}`, { cause: { code } }),
    readAhead: 0,
  });

/** The `Content-Length` of a response to HEAD, if it is known. The gateway counts other bodies. */
function lengthOf({ headers }: Response, content: Content): string | null {
  const counted = content instanceof Uint8Array ? String(content.length) : null;
  return headers.get("content-length") ?? counted;
}

function responseFields({ headers }: Response, length: string | null): http.Fields {
  const list = [...headers].filter(([name]) => !HOP_HEADERS.includes(name));
  if (length !== null) list.push(["content-length", length]);
  try {
    return toFields(list);
  } catch {
    throw new TypeError("a header of the response is too large, or not allowed in HTTP");
  }
}
