import type { FieldStore } from "../src/imports.js";
import { toText } from "../src/json.js";

export interface MemoryFields extends FieldStore {
  /** The key of each write. */
  written: string[];
  /** Returns all fields. */
  texts(): Record<string, string>;
}

/** The interface `fields` in memory. */
export function memoryFields(): MemoryFields {
  const stored = new Map<string, Uint8Array>();
  const written: string[] = [];
  const sorted = () => [...stored.keys()].sort();
  return {
    written,
    texts: () => Object.fromEntries(sorted().map((key) => [key, toText(stored.get(key)!)])),
    get: (key) => stored.get(key),
    getMany: (keys) => keys.map((key) => stored.get(key)),
    set: (key, value) => void (written.push(key), stored.set(key, value)),
    delete: (key) => stored.delete(key),
    list(prefix, after, limit) {
      const keys = sorted().filter((key) => key.startsWith(prefix) && key > after);
      return {
        items: keys.slice(0, limit).map((key) => ({ key, value: stored.get(key)! })),
        more: keys.length > limit,
      };
    },
  };
}
