// `FormData` of the XMLHttpRequest standard: a list of entries in the order of their addition.
import { Blob, File } from "./blob.js";
import { defineInterface, liveItems, wellFormed } from "./idl.js";

type Value = File | string;
type Entry = [name: string, value: Value];

function valueOf(value: unknown, filename?: string): Value {
  if (value instanceof File && filename === undefined) return value;
  if (value instanceof Blob) return new File([value], filename ?? "blob", value);
  if (filename !== undefined) throw new TypeError("only a Blob can have a file name");
  return wellFormed(value);
}

function isNamed(name: string): (entry: Entry) => boolean {
  const wanted = wellFormed(name);
  return ([key]) => key === wanted;
}

export class FormData {
  #entries: Entry[] = [];

  constructor(form?: undefined) {
    if (form !== undefined) throw new TypeError("FormData takes no argument; use append()");
  }

  append(name: string, value: unknown, filename?: string) {
    this.#entries.push([wellFormed(name), valueOf(value, filename)]);
  }

  set(name: string, value: unknown, filename?: string) {
    const entry: Entry = [wellFormed(name), valueOf(value, filename)];
    const first = this.#entries.findIndex(isNamed(name));
    this.delete(name);
    this.#entries.splice(first < 0 ? this.#entries.length : first, 0, entry);
  }

  delete(name: string) {
    const isDeleted = isNamed(name);
    this.#entries = this.#entries.filter((entry) => !isDeleted(entry));
  }

  get(name: string) {
    return this.#entries.find(isNamed(name))?.[1] ?? null;
  }

  getAll(name: string) {
    return this.#entries.filter(isNamed(name)).map(([, value]) => value);
  }

  has(name: string) {
    return this.#entries.some(isNamed(name));
  }

  entries() {
    return this.#iterate((entry): Entry => [...entry]);
  }

  keys() {
    return this.#iterate(([name]) => name);
  }

  values() {
    return this.#iterate(([, value]) => value);
  }

  forEach(callback: (value: Value, name: string, form: FormData) => void, receiver?: unknown) {
    for (const [name, value] of this) callback.call(receiver, value, name, this);
  }

  [Symbol.iterator]() {
    return this.entries();
  }

  #iterate<T>(select: (entry: Entry) => T) {
    return liveItems(() => this.#entries, select);
  }
}
defineInterface(FormData, "FormData");
