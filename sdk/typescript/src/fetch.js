// A part of the Fetch standard, over `wasi:http`.
import { host } from "./host.js";
import { toBytes, toText } from "./json.js";
import { saveBeforeEffect } from "./state.js";
import { readToEnd, writeAll } from "./streams.js";

/** Scheme, authority without credentials, and path with query. */
const URL_PARTS = /^(https?):\/\/([^/?#@]+)([/?][^#]*)?(?:#.*)?$/i;
const METHODS = ["get", "head", "post", "put", "delete", "options", "patch"];

export class Headers {
  #values = new Map();

  constructor(headers = {}) {
    for (const [name, value] of headers[Symbol.iterator] ? headers : Object.entries(headers)) this.append(name, value);
  }

  get(name) {
    return this.#values.get(name.toLowerCase()) ?? null;
  }

  has(name) {
    return this.#values.has(name.toLowerCase());
  }

  set(name, value) {
    this.#values.set(name.toLowerCase(), String(value).trim());
  }

  append(name, value) {
    this.set(name, this.has(name) ? `${this.get(name)}, ${value}` : value);
  }

  delete(name) {
    this.#values.delete(name.toLowerCase());
  }

  [Symbol.iterator]() {
    return this.#values.entries();
  }
}

class Response {
  #body;

  constructor(status, headers, body) {
    this.status = status;
    this.ok = status >= 200 && status < 300;
    this.headers = headers;
    this.#body = body;
  }

  bytes() {
    return Promise.resolve(this.#body);
  }

  arrayBuffer() {
    return Promise.resolve(this.#body.buffer);
  }

  text() {
    return this.bytes().then(toText);
  }

  json() {
    return this.text().then(JSON.parse);
  }
}

/** Sends the request at once and waits in a later job, so that the requests of a `Promise.all` overlap. */
export function fetch(url, options = {}) {
  return new Promise((resolve) => resolve(send(String(url), options))).then(receive);
}

function send(url, { method = "GET", headers, body }) {
  // errors show only the origin: the rest of a URL may contain credentials
  const [, scheme, authority, path = ""] = URL_PARTS.exec(url) ?? [];
  if (!scheme) throw new TypeError("fetch: a URL has the form http[s]://HOST[:PORT][/PATH][?QUERY]");
  const origin = `${scheme}://${authority}`;
  const { Fields, OutgoingRequest } = host("httpTypes");
  const tag = method.toLowerCase();
  // some servers reject these methods without a length
  if (["post", "put", "patch"].includes(tag)) body ??= new Uint8Array();
  const content = contentOf(body, new Headers(headers));
  const fields = [...content.headers].map(([name, value]) => [name, toBytes(value)]);
  const request = new OutgoingRequest(attempt(origin, "invalid-header", () => Fields.fromList(fields)));
  const witMethod = METHODS.includes(tag) ? { tag } : { tag: "other", val: method };
  attempt(origin, "HTTP-request-method-invalid", () => request.setMethod(witMethod));
  attempt(origin, "HTTP-request-URI-invalid", () => {
    request.setScheme({ tag: scheme.toUpperCase() });
    request.setAuthority(authority);
    request.setPathWithQuery(path.replace(/^\/?/, "/").replace(/[^!-~]+|["<>`]/g, encodeURIComponent));
  });
  saveBeforeEffect();
  const outgoing = content.bytes && request.body();
  const future = attempt(origin, undefined, () => host("httpHandler").handle(request, undefined));
  if (outgoing) writeBody(outgoing, content.bytes);
  return { origin, future };
}

function writeBody(body, bytes) {
  const stream = body.write();
  try {
    try {
      writeAll(stream, bytes);
    } finally {
      stream[Symbol.dispose]();
    }
    host("httpTypes").OutgoingBody.finish(body, undefined);
  } catch {
    // the request has failed, or the server has responded early: the response says which
  }
}

/** The bytes of a body, and the headers with those that describe it. */
function contentOf(body, headers) {
  if (body == null) return { headers };
  const isText = typeof body === "string";
  if (!isText && !(body instanceof Uint8Array)) throw new TypeError("fetch: a body is a string or a Uint8Array");
  const bytes = isText ? toBytes(body) : body;
  if (isText && !headers.has("content-type")) headers.set("content-type", "text/plain;charset=UTF-8");
  headers.set("content-length", bytes.length);
  return { headers, bytes };
}

function receive({ origin, future }) {
  const held = [future];
  const hold = (resource) => (held.push(resource), resource);
  try {
    hold(future.subscribe()).block();
    const result = future.get().val;
    if (result.tag === "err") throw failure(origin, result.val.tag);
    const response = hold(result.val);
    const headers = hold(response.headers()).entries().map(([name, value]) => [name, String.fromCharCode(...value)]);
    const stream = hold(hold(response.consume()).stream());
    const body = attempt(origin, "HTTP-response-incomplete", () => readToEnd(stream));
    return new Response(response.status(), new Headers(headers), body);
  } finally {
    // the host limits the open requests of a turn; a resource must end before its parent
    for (const resource of held.reverse()) resource[Symbol.dispose]();
  }
}

/** Calls the host. An error gets `code`, by default the host's own. */
function attempt(origin, code, call) {
  try {
    return call();
  } catch (thrown) {
    throw failure(origin, code ?? (thrown.payload ?? thrown).tag);
  }
}

function failure(origin, code) {
  const advice = code === "HTTP-request-denied" ? ": add the origin to `http` of [class.allow] in oprc.toml" : "";
  return new TypeError(`fetch ${origin}: ${code}${advice}`, { cause: { code } });
}
