import type { FieldStore } from "../src/imports.js";
import { toText } from "../src/json.js";

export interface MemoryFields extends FieldStore {
  /** The key of each read. */
  read: string[];
  /** The key of each write. */
  written: string[];
  /** The key of each call of `expire`. */
  timed: string[];
  expire(key: string): void;
  /** Returns all fields. */
  texts(): Record<string, string>;
}

/** The interface `fields` in memory. */
export function memoryFields(): MemoryFields {
  const stored = new Map<string, string>();
  const read: string[] = [];
  const written: string[] = [];
  const timed: string[] = [];
  const sorted = () => [...stored.keys()].sort();
  const entriesOf = (name: string) => sorted().filter((key) => key.startsWith(`${name}/`));
  const jsonArray = (keys: string[]) => {
    read.push(...keys);
    const texts = keys.map((key) => stored.get(key));
    return texts.every(isJson) ? `[${texts.join(",")}]` : null;
  };
  return {
    read,
    written,
    timed,
    expire: (key) => void timed.push(key),
    texts: () => Object.fromEntries(sorted().map((key) => [key, stored.get(key)!])),
    getText: (key) => (read.push(key), stored.get(key)),
    getJson: (prefix, keys) => jsonArray(keys.map((key) => prefix + key)),
    missing: (keys) => keys.filter((key) => !stored.has(key)),
    setText: (key, value) => void (written.push(key), stored.set(key, value)),
    initialize(key, value) {
      if (stored.size > 0) stored.set(key, toText(value));
    },
    delete: (key) => stored.delete(key),
    collectionSize: (name) => BigInt(entriesOf(name).length),
    clearCollection: (name) => entriesOf(name).map((key) => stored.delete(key)).length > 0,
    scanJson(prefix, start, end, reverse, limit) {
      const keys = sorted().filter(
        (key) => key.startsWith(prefix) && key >= start && (end == null || key < end),
      );
      if (reverse) keys.reverse();
      const page = keys.slice(0, limit);
      return {
        keys: JSON.stringify(page.map((key) => key.slice(prefix.length))),
        values: jsonArray(page),
        more: keys.length > limit,
      };
    },
  };
}

function isJson(text: string | undefined): boolean {
  try {
    JSON.parse(text!);
    return true;
  } catch {
    return false;
  }
}
