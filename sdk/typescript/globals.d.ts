// The globals of a component besides those of ECMAScript. It has no `setTimeout`, `URL`, `process` or `Buffer`.

interface Console {
  /** Writes a line to the output of the class, which `oprc logs` shows. */
  log(...values: unknown[]): void;
  info(...values: unknown[]): void;
  debug(...values: unknown[]): void;
  warn(...values: unknown[]): void;
  error(...values: unknown[]): void;
}

declare var console: Console;

/** UTF-8. */
declare class TextEncoder {
  encode(text?: string): Uint8Array;
}

/** UTF-8. */
declare class TextDecoder {
  decode(bytes?: Uint8Array): string;
}

/** Names are case-insensitive. */
declare class Headers implements Iterable<[string, string]> {
  constructor(headers?: HeadersInit);
  get(name: string): string | null;
  has(name: string): boolean;
  set(name: string, value: string): void;
  append(name: string, value: string): void;
  delete(name: string): void;
  [Symbol.iterator](): IterableIterator<[string, string]>;
}

type HeadersInit = Record<string, string> | Iterable<[string, string]>;

interface RequestInit {
  /** `GET` by default. */
  method?: string;
  headers?: HeadersInit;
  body?: string | Uint8Array | null;
}

/** A response with its complete body. */
interface Response {
  readonly status: number;
  /** Whether the status is 200 to 299. */
  readonly ok: boolean;
  readonly headers: Headers;
  /** Fails if the body is not UTF-8. */
  text(): Promise<string>;
  json(): Promise<any>;
  bytes(): Promise<Uint8Array>;
  arrayBuffer(): Promise<ArrayBuffer>;
}

/**
 * Sends an HTTP request to an origin that `http` of `[class.allow]` in the manifest lists. It does not follow redirects.
 *
 * Without a response, it fails with a `TypeError` whose `cause.code` is a code such as `connection-refused`. A unit test has the
 * `fetch` of Node.js.
 */
declare function fetch(url: string, options?: RequestInit): Promise<Response>;
