function checkedName(name) {
  if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name)) throw new TypeError(`${JSON.stringify(name)} is not a valid name of a header`);
  return String(name).toLowerCase();
}

function checkedValue(name, value) {
  const text = String(value).replace(/^[ \t\r\n]+|[ \t\r\n]+$/g, "");
  // the value may be a secret, so the error does not show it
  if (/[\0\r\n\u0100-\uffff]/.test(text)) throw new TypeError(`the header ${name} has an invalid character`);
  return text;
}

export class Headers {
  /** The list of values for each name in lower case. */
  #values = new Map();

  constructor(headers = {}) {
    for (const [name, value] of headers[Symbol.iterator] ? headers : Object.entries(headers)) this.append(name, value);
  }

  get(name) {
    const key = checkedName(name);
    return this.#values.get(key)?.join(key === "cookie" ? "; " : ", ") ?? null;
  }

  getSetCookie() {
    return [...(this.#values.get("set-cookie") ?? [])];
  }

  has(name) {
    return this.#values.has(checkedName(name));
  }

  set(name, value) {
    this.#values.set(checkedName(name), [checkedValue(name, value)]);
  }

  append(name, value) {
    const key = checkedName(name);
    this.#values.set(key, [...(this.#values.get(key) ?? []), checkedValue(name, value)]);
  }

  delete(name) {
    this.#values.delete(checkedName(name));
  }

  *entries() {
    for (const name of [...this.#values.keys()].sort()) {
      for (const value of name === "set-cookie" ? this.getSetCookie() : [this.get(name)]) if (value !== null) yield [name, value];
    }
  }

  keys() {
    return this.entries().map(([name]) => name);
  }

  values() {
    return this.entries().map(([, value]) => value);
  }

  forEach(callback, receiver) {
    for (const [name, value] of this) callback.call(receiver, value, name, this);
  }

  [Symbol.iterator]() {
    return this.entries();
  }

  get [Symbol.toStringTag]() {
    return "Headers";
  }
}
