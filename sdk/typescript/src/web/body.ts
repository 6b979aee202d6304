// The body of a `Request` or `Response`.
import type { AbortSignal } from "./events.js";
import { toBytes } from "../json.js";
import { bytesOf, concat } from "../runtime/encoding.js";
import { Blob, blobBytes, isBufferSource, streamOf } from "./blob.js";
import { FormData } from "./form_data.js";
import type { Headers } from "./headers.js";
import { defineInterface, wellFormed } from "./idl.js";
import { decodeMultipart, encodeMultipart } from "./multipart.js";
import { ReadableStream } from "./streams.js";
import { URLSearchParams } from "./url.js";

/**
 * The standard gives no public access to whether a stream was read. `_disturbed` is a private
 * member of the polyfill.
 */
type BodyStream = ReadableStream<Uint8Array> & { _disturbed?: boolean };
/** Bytes become a stream only on demand, because streams are slow in an interpreter. */
export type Content = Uint8Array | BodyStream | null;

const URL_ENCODED = "application/x-www-form-urlencoded";

/** Each message owns its bytes, so its reader can get them without a copy. */
const contents = new WeakMap<Message, Content>();
const used = new WeakSet<Message>();

/** Returns the content of a body, and its media type. */
function extract(body: unknown): [content: Content, type?: string] {
  if (body === undefined || body === null) return [null];
  if (body instanceof ReadableStream) return [unread(body)];
  if (isBufferSource(body)) return [bytesOf(body).slice()];
  if (body instanceof Blob) return [blobBytes(body).slice(), body.type];
  if (body instanceof FormData) return extract(encodeMultipart(body));
  if (body instanceof URLSearchParams) return [toBytes(`${body}`), `${URL_ENCODED};charset=UTF-8`];
  if (Object(body)[Symbol.asyncIterator]) {
    return [ReadableStream.from(encoded(body as AsyncIterable<unknown>))];
  }
  return [toBytes(wellFormed(body)), "text/plain;charset=UTF-8"];
}

/** As in Node.js, a generator or a stream of `node:stream` can also yield strings. */
async function* encoded(parts: AsyncIterable<unknown>): AsyncGenerator<Uint8Array> {
  for await (const part of parts) {
    yield typeof part === "string" ? toBytes(wellFormed(part)) : bytesOf(part);
  }
}

const alreadyRead = () => new TypeError("the body has already been read");

function unread(content: Content): Content {
  if (content instanceof Uint8Array) return content;
  if (content?.locked || content?._disturbed) throw alreadyRead();
  return content;
}

function unusedContent(message: Message): Content {
  if (used.has(message)) throw alreadyRead();
  return unread(contents.get(message) ?? null);
}

export const hasContent = (message: Message): boolean => contents.get(message) !== null;

/** Returns the content, and marks it as used. Throws if it already is. */
export function takeContent(message: Message): Content {
  const content = unusedContent(message);
  if (content) used.add(message);
  return content;
}

/** Returns the body for a clone. Throws if the content is used. */
export function copyContent(message: Message): Content {
  const content = unusedContent(message);
  if (!(content instanceof ReadableStream)) return content;
  const [kept, copy] = content.tee();
  contents.set(message, kept);
  return copy;
}

/** Passes each chunk of a content to `consume`, and waits for it. A stream remains locked. */
export async function forEachChunk(
  content: Content,
  consume: (chunk: Uint8Array) => unknown,
  signal?: AbortSignal,
): Promise<void> {
  if (!(content instanceof ReadableStream)) {
    if (content) await consume(content);
    return;
  }

  const reader = content.getReader();
  let cancelled: Promise<void> | undefined;
  const cancel = () => (cancelled = reader.cancel(signal!.reason));
  if (signal?.aborted) void cancel();
  else signal?.addEventListener("abort", cancel);

  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    if (!(part.value instanceof Uint8Array)) {
      throw new TypeError("a chunk of a body must be a Uint8Array; encode text with a TextEncoder");
    }
    await consume(part.value);
  }
  await cancelled;
}

async function readBytes(message: Message): Promise<Uint8Array> {
  const content = takeContent(message);
  if (content instanceof Uint8Array) return content;

  const chunks: Uint8Array[] = [];
  await forEachChunk(content, (chunk) => chunks.push(chunk));
  return concat(chunks);
}

const readText = async (message: Message) => new TextDecoder().decode(await readBytes(message));

/** The native decoder is much faster than `URLSearchParams`, but rejects malformed escapes. */
function formText(escaped: string): string {
  try {
    return decodeURIComponent(escaped.replaceAll("+", " "));
  } catch {
    return new URLSearchParams(`text=${escaped}`).get("text")!;
  }
}

function decodeUrlEncoded(bytes: Uint8Array): FormData {
  const form = new FormData();
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  for (const pair of text.split("&").filter(Boolean)) {
    const [name] = pair.split("=", 1);
    form.append(formText(name), formText(pair.slice(name.length + 1)));
  }
  return form;
}

/** What `Request` and `Response` have in common. */
export class Message {
  #headers: Headers;

  constructor(body: unknown, headers: Headers) {
    const [content, type] = extract(body);
    contents.set(this, content);
    if (type && !headers.has("content-type")) headers.set("content-type", type);
    this.#headers = headers;
  }

  get headers() {
    return this.#headers;
  }

  get body(): BodyStream | null {
    const content = contents.get(this) ?? null;
    if (!(content instanceof Uint8Array)) return content;

    const stream = streamOf(content);
    // the stream of a used body is locked and disturbed
    if (used.has(this)) stream.getReader().cancel();
    contents.set(this, stream);
    return stream;
  }

  get bodyUsed(): boolean {
    return used.has(this) || Boolean((contents.get(this) as BodyStream | null)?._disturbed);
  }

  bytes() {
    return readBytes(this);
  }

  async arrayBuffer() {
    return (await readBytes(this)).buffer;
  }

  text() {
    return readText(this);
  }

  async json(): Promise<unknown> {
    return JSON.parse(await readText(this));
  }

  async blob() {
    const type = this.#headers.get("content-type")?.replace(/; +/g, ";");
    return new Blob([await readBytes(this)], { type });
  }

  async formData() {
    const bytes = await readBytes(this);
    const type = this.#headers.get("content-type") ?? "";
    const essence = type.split(";")[0].trim().toLowerCase();
    if (essence === "multipart/form-data") return decodeMultipart(bytes, type);
    if (essence !== URL_ENCODED) {
      throw new TypeError(`a body with the content type "${essence}" is not a form`);
    }
    return decodeUrlEncoded(bytes);
  }
}
defineInterface(Message, "Body");
