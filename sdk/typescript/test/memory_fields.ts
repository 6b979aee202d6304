import { toText } from "../src/json.js";

/** The interface `fields` in memory. `written` has the key of each write, and `texts` returns all fields. */
export function memoryFields() {
  const stored = new Map();
  const written = [];
  const sorted = () => [...stored.keys()].sort();
  return {
    written,
    texts: () => Object.fromEntries(sorted().map((key) => [key, toText(stored.get(key))])),
    get: (key) => stored.get(key),
    getMany: (keys) => keys.map((key) => stored.get(key)),
    set: (key, value) => void (written.push(key), stored.set(key, value)),
    delete: (key) => stored.delete(key),
    list(prefix, after, limit) {
      const keys = sorted().filter((key) => key.startsWith(prefix) && key > after);
      return { items: keys.slice(0, limit).map((key) => ({ key, value: stored.get(key) })), more: keys.length > limit };
    },
  };
}
