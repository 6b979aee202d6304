// `Request` of the Fetch standard. As on other servers, no header is forbidden.
import { copyContent, hasContent, Message, takeContent } from "./body.js";
import { AbortSignal } from "./events.js";
import { Headers, TOKEN, type HeaderSource } from "./headers.js";
import { defineInterface, dictionary } from "./idl.js";
import { URL } from "./url.js";

export type RequestInput = Request | URL | string;

export interface RequestOptions extends Partial<Settings> {
  headers?: HeaderSource;
  /** A value of any type that the standard does not name is sent as its text. */
  body?: unknown;
  signal?: AbortSignal | null;
}

type Settings = typeof DEFAULTS;

/** The options that a request shows as properties. Most have an effect only in a browser. */
const DEFAULTS = {
  cache: "default",
  credentials: "same-origin",
  duplex: "half",
  integrity: "",
  keepalive: false,
  method: "GET",
  mode: "cors",
  redirect: "follow",
  referrer: "about:client",
  referrerPolicy: "",
};
const SETTING_NAMES = Object.keys(DEFAULTS) as (keyof Settings)[];

const CHOICES: Partial<Record<keyof Settings, string[]>> = {
  cache: ["default", "force-cache", "no-cache", "no-store", "only-if-cached", "reload"],
  credentials: ["include", "omit", "same-origin"],
  duplex: ["half"],
  mode: ["cors", "no-cors", "same-origin"],
  redirect: ["error", "follow", "manual"],
  referrerPolicy: [
    "",
    "no-referrer",
    "no-referrer-when-downgrade",
    "origin",
    "origin-when-cross-origin",
    "same-origin",
    "strict-origin",
    "strict-origin-when-cross-origin",
    "unsafe-url",
  ],
};

export const METHODS_WITHOUT_BODY = ["GET", "HEAD"];

/** The method and URL of a request that the host has received and checked. */
export class RequestLine {
  readonly method: string;
  readonly url: string;
  /** Makes the signal that is aborted when the client has left. */
  readonly signal?: () => AbortSignal;

  constructor(method: string, url: string, signal?: () => AbortSignal) {
    this.method = method;
    this.url = url;
    this.signal = signal;
  }
}

function absolute(input: unknown): string {
  const url = URL.parse(`${input}`);
  // the error does not show the URL, which may contain a secret
  if (!url || url.username || url.password) {
    throw new TypeError("a request needs an absolute URL without credentials");
  }
  return url.href;
}

function checkedMethod(method: string): string {
  if (!TOKEN.test(method) || /^(connect|trace|track)$/i.test(method)) {
    throw new TypeError(`a request cannot have the method ${JSON.stringify(method)}`);
  }
  return /^(delete|get|head|options|patch|post|put)$/i.test(method) ? method.toUpperCase() : method;
}

function checkedSetting(name: keyof Settings, value: unknown): boolean | string {
  if (name === "keepalive") return Boolean(value);

  const text = `${value}`;
  if (name === "method") return checkedMethod(text);
  if (name === "referrer") return text && absolute(text);
  if (CHOICES[name]?.includes(text) === false) {
    throw new TypeError(`the option ${name} must be one of ${JSON.stringify(CHOICES[name])}`);
  }
  return text;
}

function withOptions(base: Settings, options: RequestOptions): Settings {
  const settings = { ...base };
  for (const name of SETTING_NAMES) {
    const value = options[name];
    if (value !== undefined) Reflect.set(settings, name, checkedSetting(name, value));
  }
  return settings;
}

export class Request extends Message {
  declare readonly integrity: string;
  declare readonly method: string;
  declare readonly redirect: RequestRedirect;
  #url: string;
  #settings: Settings;
  /** A function makes the signal at its first use. */
  #signal?: AbortSignal | (() => AbortSignal) | null;

  static {
    for (const name of SETTING_NAMES) {
      Object.defineProperty(this.prototype, name, {
        get(this: Request) {
          return this.#settings[name];
        },
        configurable: true,
      });
    }
  }

  constructor(input: RequestInput | RequestLine, init?: RequestOptions) {
    const options = dictionary(init);
    const base = input instanceof Request ? input : undefined;
    const line = input instanceof RequestLine ? input : undefined;
    const url = (base ?? line)?.url ?? absolute(input);
    const settings = withOptions(base ? base.#settings : DEFAULTS, options);
    if (line) settings.method = line.method;

    const inherited = base ? () => base.signal : line?.signal;
    const { body = null, headers = base?.headers, signal = inherited } = options;
    const hasBody = body !== null || (base && hasContent(base));
    if (hasBody && METHODS_WITHOUT_BODY.includes(settings.method)) {
      throw new TypeError(`a ${settings.method} request cannot have a body`);
    }
    const ownHeaders = new Headers(headers);

    // after all checks, so that a failure leaves the body of `base` unused
    super(body ?? (base && takeContent(base)), ownHeaders);
    this.#url = url;
    this.#settings = settings;
    this.#signal = signal;
  }

  get url(): string {
    return this.#url;
  }

  get signal(): AbortSignal {
    const signal = typeof this.#signal === "function" ? this.#signal() : this.#signal;
    return (this.#signal = signal ?? new AbortSignal());
  }

  get destination() {
    return "";
  }

  clone() {
    return new Request(this, { body: copyContent(this) });
  }
}
defineInterface(Request, "Request");
