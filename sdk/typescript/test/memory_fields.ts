import type { FieldStore } from "../src/imports.js";
import { toBytes, toText } from "../src/json.js";

export interface MemoryFields extends FieldStore {
  /** The key of each read. */
  read: string[];
  /** The key of each write. */
  written: string[];
  /** Returns all fields. */
  texts(): Record<string, string>;
}

/** The interface `fields` in memory. */
export function memoryFields(): MemoryFields {
  const stored = new Map<string, string>();
  const read: string[] = [];
  const written: string[] = [];
  const sorted = () => [...stored.keys()].sort();
  const entriesOf = (name: string) => sorted().filter((key) => key.startsWith(`${name}/`));
  return {
    read,
    written,
    texts: () => Object.fromEntries(sorted().map((key) => [key, stored.get(key)!])),
    getText: (key) => (read.push(key), stored.get(key)),
    missing: (keys) => keys.filter((key) => !stored.has(key)),
    setText: (key, value) => void (written.push(key), stored.set(key, value)),
    initialize(key, value) {
      if (stored.size > 0) stored.set(key, toText(value));
    },
    delete: (key) => stored.delete(key),
    collectionSize: (name) => BigInt(entriesOf(name).length),
    clearCollection: (name) => entriesOf(name).map((key) => stored.delete(key)).length > 0,
    scan(prefix, start, end, reverse, limit) {
      const keys = sorted().filter(
        (key) => key.startsWith(prefix) && key >= start && (end == null || key < end),
      );
      if (reverse) keys.reverse();
      read.push(...keys.slice(0, limit));
      return {
        items: keys.slice(0, limit).map((key) => ({ key, value: toBytes(stored.get(key)!) })),
        more: keys.length > limit,
      };
    },
  };
}
