// `Headers` of the Fetch standard.
import { defineInterface, isObject, liveItems } from "./idl.js";

type Pair = [name: string, value: string];
export type HeaderSource = Iterable<Iterable<unknown>> | Record<string, unknown>;

/** The name of a header or method (RFC 9110, 5.6.2). */
export const TOKEN = /^[\w!#$%&'*+.^`|~-]+$/;
const WITHOUT_OUTER_SPACE = /[^ \t\r\n](?:.*[^ \t\r\n])?/s;

/** The headers of responses that the platform has made. */
export const immutableHeaders = new WeakSet<Headers>();

function checkedName(name: unknown): string {
  const text = `${name}`;
  if (!TOKEN.test(text)) {
    throw new TypeError(`${JSON.stringify(text)} is not a valid name of a header`);
  }
  return text.toLowerCase();
}

function checkedValue(name: string, value: unknown): string {
  const text = WITHOUT_OUTER_SPACE.exec(`${value}`)?.[0] ?? "";
  // the value may be a secret, so the error does not show it
  if (/[\0\r\n\u0100-\uffff]/.test(text)) {
    throw new TypeError(`the header ${name} has an invalid character`);
  }
  return text;
}

function pairsOf(source: HeaderSource): unknown[][] {
  if (!isObject(source)) throw new TypeError("headers must be an object or a list of pairs");
  if (!Reflect.get(source, Symbol.iterator)) return Object.entries(source);

  return Array.from(source as Iterable<Iterable<unknown>>, (item) => {
    const pair = isObject(item) ? [...item] : [];
    if (pair.length !== 2) throw new TypeError("a header must be a pair of a name and a value");
    return pair;
  });
}

export class Headers {
  /** The list of values for each name in lower case. */
  #values = new Map<string, string[]>();
  /** What an iteration yields; undefined after a change. */
  #sorted?: Pair[];

  constructor(headers: HeaderSource = {}) {
    for (const [name, value] of pairsOf(headers)) this.#append(checkedName(name), value);
  }

  get(name: string) {
    return this.#combined(checkedName(name)) ?? null;
  }

  getSetCookie() {
    return [...(this.#values.get("set-cookie") ?? [])];
  }

  has(name: string) {
    return this.#values.has(checkedName(name));
  }

  set(name: string, value: unknown) {
    this.#beginChange();
    this.#values.set(checkedName(name), [checkedValue(name, value)]);
  }

  append(name: string, value: unknown) {
    this.#beginChange();
    this.#append(checkedName(name), value);
  }

  delete(name: string) {
    this.#beginChange();
    this.#values.delete(checkedName(name));
  }

  entries() {
    return this.#iterate((pair): Pair => [...pair]);
  }

  keys() {
    return this.#iterate(([name]) => name);
  }

  values() {
    return this.#iterate(([, value]) => value);
  }

  forEach(callback: (value: string, name: string, headers: Headers) => void, receiver?: unknown) {
    if (typeof callback !== "function") throw new TypeError("the callback must be a function");
    for (const [name, value] of this) callback.call(receiver, value, name, this);
  }

  [Symbol.iterator]() {
    return this.entries();
  }

  #beginChange(): void {
    if (immutableHeaders.has(this)) {
      throw new TypeError(
        "the headers are immutable; change those of a copy: new Response(response.body, response)",
      );
    }
    this.#sorted = undefined;
  }

  #append(key: string, value: unknown): void {
    this.#values.set(key, [...(this.#values.get(key) ?? []), checkedValue(key, value)]);
  }

  #combined(key: string): string | undefined {
    return this.#values.get(key)?.join(key === "cookie" ? "; " : ", ");
  }

  #iterate<T>(select: (pair: Pair) => T) {
    return liveItems(() => (this.#sorted ??= this.#sort()), select);
  }

  #sort(): Pair[] {
    return [...this.#values.keys()].sort().flatMap((key) => {
      const values = key === "set-cookie" ? this.getSetCookie() : [this.#combined(key)!];
      return values.map((value): Pair => [key, value]);
    });
  }
}
defineInterface(Headers, "Headers");
