// `Response` of the Fetch standard.
import { toBytes } from "../json.js";
import { copyContent, hasContent, Message, type Content } from "./body.js";
import { Headers, immutableHeaders, type HeaderSource } from "./headers.js";
import { defineInterface, dictionary } from "./idl.js";
import { URL } from "./url.js";

interface ResponseOptions {
  status?: number;
  statusText?: string;
  headers?: HeaderSource;
}

/** The properties of a response besides its headers and its body. */
interface Head {
  type: ResponseType;
  url: string;
  redirected: boolean;
  status: number;
  statusText: string;
}

export const STATUSES_WITHOUT_BODY = [204, 205, 304];
export const REDIRECTS = [301, 302, 303, 307, 308];

const heads = new WeakMap<Response, Head>();

/** Makes a response with immutable headers, and with properties that the constructor cannot set. */
export function platformResponse(
  content: Content,
  headers: HeaderSource,
  head: Partial<Head>,
): Response {
  const response = new Response(content, { headers });
  Object.assign(heads.get(response)!, head);
  immutableHeaders.add(response.headers);
  return response;
}

export class Response extends Message {
  constructor(body: unknown = null, options?: ResponseOptions) {
    const { headers, status = 200, statusText = "" } = dictionary(options);
    super(body, new Headers(headers));

    const code = Math.trunc(status);
    if (!(code >= 200 && code <= 599)) {
      throw new RangeError("the status of a response is from 200 to 599");
    }
    if (/[^\t -~\x80-\xff]/.test(statusText)) {
      throw new TypeError("the status text has an invalid character");
    }
    if (hasContent(this) && STATUSES_WITHOUT_BODY.includes(code)) {
      throw new TypeError(`the status ${code} has no body`);
    }

    heads.set(this, {
      type: "default",
      url: "",
      redirected: false,
      status: code,
      statusText: `${statusText}`,
    });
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
    const location = new URL(url);
    if (!REDIRECTS.includes(status)) {
      throw new RangeError(`${status} is not the status of a redirect`);
    }
    return platformResponse(null, { location }, { status });
  }

  static error() {
    return platformResponse(null, {}, { type: "error", status: 0 });
  }

  get type() {
    return heads.get(this)!.type;
  }

  get url() {
    return heads.get(this)!.url;
  }

  get redirected() {
    return heads.get(this)!.redirected;
  }

  get status() {
    return heads.get(this)!.status;
  }

  get statusText() {
    return heads.get(this)!.statusText;
  }

  get ok() {
    return this.status >= 200 && this.status < 300;
  }

  clone(): Response {
    const copy = new Response(copyContent(this), { headers: this.headers });
    heads.set(copy, heads.get(this)!);
    if (immutableHeaders.has(this.headers)) immutableHeaders.add(copy.headers);
    return copy;
  }
}
defineInterface(Response, "Response");
