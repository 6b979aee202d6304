// `Request` and `Response` of the Fetch standard.
import { toBytes } from "../json.js";
import { notAvailable } from "../runtime/missing.js";
import { bytesOf, concat } from "../runtime/encoding.js";
import { AbortSignal } from "./events.js";
import { Blob, FormData } from "./files.js";
import { Headers, type HeaderSource } from "./headers.js";
import { ReadableStream } from "./streams.js";
import { URL, URLSearchParams } from "./url.js";

export type RequestInput = Request | URL | string;

export interface RequestOptions {
  method?: string;
  headers?: HeaderSource;
  /** A value of any type that the standard does not name is sent as its text. */
  body?: unknown;
  redirect?: RequestRedirect;
  signal?: AbortSignal | null;
  integrity?: string;
}

interface ResponseOptions {
  status?: number;
  statusText?: string;
  headers?: HeaderSource;
}

/** `_disturbed` is a private member of the polyfill. */
type BodyStream = ReadableStream<Uint8Array> & { _disturbed?: boolean };
type Content = Uint8Array | BodyStream | null;

const FORM = "application/x-www-form-urlencoded";
export const STATUSES_WITHOUT_BODY = [204, 205, 304];
export const REDIRECTS = [301, 302, 303, 307, 308];

/** Returns the content of a body, as bytes or as a stream, and its media type. */
function extract(body: unknown): [content: Content, type?: string] {
  if (body === undefined || body === null) return [null];
  if (body instanceof ReadableStream) return [body];
  if (body instanceof ArrayBuffer || ArrayBuffer.isView(body)) return [bytesOf(body).slice()];
  if (body instanceof URLSearchParams) return [toBytes(String(body)), `${FORM};charset=UTF-8`];
  if (body instanceof FormData) return extract(multipart(body));
  // In a component, the global `ReadableStream` that a blob returns is that of the polyfill.
  if (body instanceof Blob) return [body.stream() as unknown as BodyStream, body.type];
  if (Object(body)[Symbol.asyncIterator]) {
    return [ReadableStream.from(body as AsyncIterable<Uint8Array>)];
  }
  return [toBytes(String(body)), "text/plain;charset=UTF-8"];
}

/** RFC 7578. */
function multipart(form: FormData): Blob {
  const boundary = `oprc-${[Math.random(), Math.random()].map((number) => number.toString(36).slice(2)).join("")}`;
  const quoted = (name: string) => `"${name.replace(/["\r\n]/g, encodeURIComponent)}"`;
  const parts = [...form].flatMap(([name, value]) => {
    const head = `--${boundary}\r\nContent-Disposition: form-data; name=${quoted(name)}`;
    if (typeof value === "string") {
      return `${head}\r\n\r\n${value.replace(/\r\n?|\n/g, "\r\n")}\r\n`;
    }
    return [
      `${head}; filename=${quoted(value.name)}\r\nContent-Type: ${value.type || "application/octet-stream"}\r\n\r\n`,
      value,
      "\r\n",
    ];
  });
  return new Blob([...parts, `--${boundary}--\r\n`], {
    type: `multipart/form-data; boundary=${boundary}`,
  });
}

/**
 * `null`, bytes or a stream for each message. Bytes become a stream only on demand, because streams
 * are slow in an interpreter.
 */
const contents = new WeakMap<Message, Content>();
const used = new WeakSet<Message>();

function unusedContent(message: Message): Content {
  const content = contents.get(message) ?? null;
  if (message.bodyUsed || (content as BodyStream | null)?.locked) {
    throw new TypeError("the body has already been read");
  }
  return content;
}

function takeContent(message: Message): Content {
  const content = unusedContent(message);
  if (content) used.add(message);
  return content;
}

function copyContent(message: Message): Content {
  const content = unusedContent(message);
  if (!(content instanceof ReadableStream)) return content;
  const [kept, copy] = content.tee();
  contents.set(message, kept);
  return copy;
}

class Message {
  readonly headers: Headers;

  constructor(body: unknown, headers?: HeaderSource) {
    const [content, type] = extract(body);
    contents.set(this, content);
    this.headers = new Headers(headers);
    if (type && !this.headers.has("content-type")) this.headers.set("content-type", type);
  }

  get body() {
    const content = contents.get(this);
    if (content instanceof Uint8Array) {
      contents.set(this, ReadableStream.from(used.has(this) ? [] : [content]));
    }
    return contents.get(this) as BodyStream | null;
  }

  get bodyUsed(): boolean {
    // the standard gives no public access to this state of a stream
    return used.has(this) || Boolean((contents.get(this) as BodyStream | null)?._disturbed);
  }

  async bytes(): Promise<Uint8Array> {
    const content = takeContent(this) ?? new Uint8Array();
    return content instanceof Uint8Array
      ? content
      : concat(await Array.fromAsync(content, bytesOf));
  }

  async arrayBuffer() {
    return (await this.bytes()).buffer;
  }

  async text() {
    return new TextDecoder().decode(await this.bytes());
  }

  async json(): Promise<unknown> {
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

  get [Symbol.toStringTag](): string {
    return this instanceof Request ? "Request" : "Response";
  }
}

export class Request extends Message {
  readonly url: string;
  readonly method: string;
  readonly redirect: RequestRedirect;
  readonly signal: AbortSignal;

  constructor(input: RequestInput, options?: RequestOptions) {
    const base = input instanceof Request ? input : undefined;
    const option = <Name extends keyof RequestOptions & keyof Request>(name: Name) =>
      options?.[name] ?? base?.[name];
    super(options?.body ?? (base && takeContent(base)), option("headers"));
    this.url = base?.url ?? absolute(input);
    this.method = String(option("method") ?? "GET").replace(
      /^(delete|get|head|options|patch|post|put)$/i,
      (name) => name.toUpperCase(),
    );
    this.redirect = option("redirect") ?? "follow";
    this.signal = option("signal") ?? new AbortSignal();
    if (options?.integrity) throw notAvailable("the option `integrity` of a request");
    if (contents.get(this) && ["GET", "HEAD"].includes(this.method)) {
      throw new TypeError(`a ${this.method} request cannot have a body`);
    }
  }

  clone() {
    return new Request(this, { body: copyContent(this) });
  }
}

function absolute(input: RequestInput): string {
  const url = URL.parse(String(input));
  // the error does not show the URL, which may contain a secret
  if (!url || url.username || url.password) {
    throw new TypeError("a request needs an absolute URL without credentials");
  }
  return url.href;
}

export class Response extends Message {
  type = "default";
  url = "";
  redirected = false;
  readonly status: number;
  readonly statusText: string;

  constructor(body?: unknown, options?: ResponseOptions) {
    super(body, options?.headers);
    this.status = Number(options?.status ?? 200);
    this.statusText = options?.statusText ?? "";
    if (!(this.status >= 200 && this.status <= 599)) {
      throw new RangeError("the status of a response is from 200 to 599");
    }
    if (contents.get(this) && STATUSES_WITHOUT_BODY.includes(this.status)) {
      throw new TypeError(`the status ${this.status} has no body`);
    }
  }

  static json(value: unknown, options?: ResponseOptions) {
    const text = JSON.stringify(value);
    if (text === undefined) throw new TypeError("the value has no form in JSON");
    const response = new Response(toBytes(text), options);
    if (!response.headers.has("content-type")) {
      response.headers.set("content-type", "application/json");
    }
    return response;
  }

  static redirect(url: string, status = 302) {
    if (!REDIRECTS.includes(status)) {
      throw new RangeError(`${status} is not the status of a redirect`);
    }
    return new Response(null, { status, headers: { location: new URL(url) } });
  }

  static error() {
    return Object.assign(new Response(), { type: "error", status: 0 });
  }

  get ok() {
    return this.status >= 200 && this.status < 300;
  }

  clone(): Response {
    return Object.assign(new Response(copyContent(this)), this, {
      headers: new Headers(this.headers),
    });
  }
}
