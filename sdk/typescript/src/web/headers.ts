type Pairs = Iterable<[name: string, value: unknown]>;
export type HeaderSource = Pairs | Record<string, unknown>;

function checkedName(name: string): string {
  if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name)) {
    throw new TypeError(`${JSON.stringify(name)} is not a valid name of a header`);
  }
  return String(name).toLowerCase();
}

function checkedValue(name: string, value: unknown): string {
  const text = String(value).replace(/^[ \t\r\n]+|[ \t\r\n]+$/g, "");
  // the value may be a secret, so the error does not show it
  if (/[\0\r\n\u0100-\uffff]/.test(text)) {
    throw new TypeError(`the header ${name} has an invalid character`);
  }
  return text;
}

export class Headers {
  /** The list of values for each name in lower case. */
  #values = new Map<string, string[]>();

  constructor(headers: HeaderSource = {}) {
    const pairs = (headers as Partial<Pairs>)[Symbol.iterator]
      ? (headers as Pairs)
      : Object.entries(headers);
    for (const [name, value] of pairs) this.append(name, value);
  }

  get(name: string) {
    const key = checkedName(name);
    return this.#values.get(key)?.join(key === "cookie" ? "; " : ", ") ?? null;
  }

  getSetCookie() {
    return [...(this.#values.get("set-cookie") ?? [])];
  }

  has(name: string) {
    return this.#values.has(checkedName(name));
  }

  set(name: string, value: unknown) {
    this.#values.set(checkedName(name), [checkedValue(name, value)]);
  }

  append(name: string, value: unknown) {
    const key = checkedName(name);
    this.#values.set(key, [...(this.#values.get(key) ?? []), checkedValue(name, value)]);
  }

  delete(name: string) {
    this.#values.delete(checkedName(name));
  }

  *entries(): Generator<[string, string]> {
    for (const name of [...this.#values.keys()].sort()) {
      for (const value of name === "set-cookie" ? this.getSetCookie() : [this.get(name)]) {
        if (value !== null) yield [name, value];
      }
    }
  }

  keys() {
    return this.entries().map(([name]) => name);
  }

  values() {
    return this.entries().map(([, value]) => value);
  }

  forEach(callback: (value: string, name: string, headers: Headers) => void, receiver?: unknown) {
    for (const [name, value] of this) callback.call(receiver, value, name, this);
  }

  [Symbol.iterator]() {
    return this.entries();
  }

  get [Symbol.toStringTag]() {
    return "Headers";
  }
}
