// `Request` and `Response` of the Fetch standard.
import { toBytes } from "../json.js";
import { notAvailable } from "../runtime/missing.js";
import { bytesOf, concat } from "./encoding.js";
import { AbortSignal } from "./events.js";
import { Blob, FormData } from "./files.js";
import { Headers } from "./headers.js";
import { ReadableStream } from "./streams.js";
import { URL, URLSearchParams } from "./url.js";

const FORM = "application/x-www-form-urlencoded";
export const STATUSES_WITHOUT_BODY = [204, 205, 304];
export const REDIRECTS = [301, 302, 303, 307, 308];

/** Returns the content of a body, as bytes or as a stream, and its media type. */
function extract(body) {
  if (body === undefined || body === null) return [null];
  if (body instanceof ReadableStream) return [body];
  if (body instanceof ArrayBuffer || ArrayBuffer.isView(body)) return [bytesOf(body).slice()];
  if (body instanceof URLSearchParams) return [toBytes(body), `${FORM};charset=UTF-8`];
  if (body instanceof FormData) return extract(multipart(body));
  if (body instanceof Blob) return [body.stream(), body.type];
  if (body[Symbol.asyncIterator]) return [ReadableStream.from(body)];
  return [toBytes(body), "text/plain;charset=UTF-8"];
}

/** RFC 7578. */
function multipart(form) {
  const boundary = `oprc-${[Math.random(), Math.random()].map((number) => number.toString(36).slice(2)).join("")}`;
  const quoted = (name) => `"${name.replace(/["\r\n]/g, encodeURIComponent)}"`;
  const parts = [...form].flatMap(([name, value]) => {
    const head = `--${boundary}\r\nContent-Disposition: form-data; name=${quoted(name)}`;
    if (typeof value === "string") return `${head}\r\n\r\n${value.replace(/\r\n?|\n/g, "\r\n")}\r\n`;
    return [`${head}; filename=${quoted(value.name)}\r\nContent-Type: ${value.type || "application/octet-stream"}\r\n\r\n`, value, "\r\n"];
  });
  return new Blob([...parts, `--${boundary}--\r\n`], { type: `multipart/form-data; boundary=${boundary}` });
}

/** `null`, bytes or a stream for each message. Bytes become a stream only on demand, because streams are slow in an interpreter. */
const contents = new WeakMap();
const used = new WeakSet();

function unusedContent(message) {
  const content = contents.get(message);
  if (message.bodyUsed || content?.locked) throw new TypeError("the body has already been read");
  return content;
}

function takeContent(message) {
  const content = unusedContent(message);
  if (content) used.add(message);
  return content;
}

function copyContent(message) {
  const content = unusedContent(message);
  if (!(content instanceof ReadableStream)) return content;
  const [kept, copy] = content.tee();
  contents.set(message, kept);
  return copy;
}

class Message {
  constructor(body, headers) {
    const [content, type] = extract(body);
    contents.set(this, content);
    this.headers = new Headers(headers);
    if (type && !this.headers.has("content-type")) this.headers.set("content-type", type);
  }

  get body() {
    const content = contents.get(this);
    if (content instanceof Uint8Array) contents.set(this, ReadableStream.from(used.has(this) ? [] : [content]));
    return contents.get(this);
  }

  get bodyUsed() {
    // the standard gives no public access to this state of a stream
    return used.has(this) || Boolean(contents.get(this)?._disturbed);
  }

  async bytes() {
    const content = takeContent(this) ?? new Uint8Array();
    return content instanceof Uint8Array ? content : concat(await Array.fromAsync(content, bytesOf));
  }

  async arrayBuffer() {
    return (await this.bytes()).buffer;
  }

  async text() {
    return new TextDecoder().decode(await this.bytes());
  }

  async json() {
    return JSON.parse(await this.text());
  }

  async blob() {
    return new Blob([await this.bytes()], { type: this.headers.get("content-type") ?? "" });
  }

  async formData() {
    const type = this.headers.get("content-type");
    if (!type?.startsWith(FORM)) throw notAvailable(`formData() for the content type ${type}`);
    const form = new FormData();
    for (const [name, value] of new URLSearchParams(await this.text())) form.append(name, value);
    return form;
  }

  get [Symbol.toStringTag]() {
    return this instanceof Request ? "Request" : "Response";
  }
}

export class Request extends Message {
  constructor(input, options) {
    const base = input instanceof Request ? input : undefined;
    const option = (name) => options?.[name] ?? base?.[name];
    super(options?.body ?? (base && takeContent(base)), option("headers"));
    this.url = base?.url ?? absolute(input);
    this.method = String(option("method") ?? "GET").replace(/^(delete|get|head|options|patch|post|put)$/i, (name) => name.toUpperCase());
    this.redirect = option("redirect") ?? "follow";
    this.signal = option("signal") ?? new AbortSignal();
    if (options?.integrity) throw notAvailable("the option `integrity` of a request");
    if (contents.get(this) && ["GET", "HEAD"].includes(this.method)) throw new TypeError(`a ${this.method} request cannot have a body`);
  }

  clone() {
    return new Request(this, { body: copyContent(this) });
  }
}

function absolute(input) {
  const url = URL.parse(input);
  // the error does not show the URL, which may contain a secret
  if (!url || url.username || url.password) throw new TypeError("a request needs an absolute URL without credentials");
  return url.href;
}

export class Response extends Message {
  type = "default";
  url = "";
  redirected = false;

  constructor(body, options) {
    super(body, options?.headers);
    this.status = Number(options?.status ?? 200);
    this.statusText = options?.statusText ?? "";
    if (!(this.status >= 200 && this.status <= 599)) throw new RangeError("the status of a response is from 200 to 599");
    if (contents.get(this) && STATUSES_WITHOUT_BODY.includes(this.status)) throw new TypeError(`the status ${this.status} has no body`);
  }

  static json(value, options) {
    const text = JSON.stringify(value);
    if (text === undefined) throw new TypeError("the value has no form in JSON");
    const response = new Response(toBytes(text), options);
    if (!response.headers.has("content-type")) response.headers.set("content-type", "application/json");
    return response;
  }

  static redirect(url, status = 302) {
    if (!REDIRECTS.includes(status)) throw new RangeError(`${status} is not the status of a redirect`);
    return new Response(null, { status, headers: { location: new URL(url) } });
  }

  static error() {
    return Object.assign(new Response(), { type: "error", status: 0 });
  }

  get ok() {
    return this.status >= 200 && this.status < 300;
  }

  clone() {
    return Object.assign(new Response(copyContent(this)), this, { headers: new Headers(this.headers) });
  }
}
