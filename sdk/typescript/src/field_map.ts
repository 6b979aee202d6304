import { named, ValueError } from "./errors.js";
import { parse, stringify, toBytes, toText } from "./json.js";

const PAGE = 100;
/** The characters of a stored value that an error shows. */
const SHOWN_MAX = 200;

/** The JSON text of a field's value. `type` has the functions `encode` and `decode`. */
export const textOf = (field, type, value) => stringify(named(`cannot store the field ${field}`, () => type.encode(value)));

/** The value of a field's JSON text. */
export function valueOf(field, type, text, initial) {
  try {
    return type.decode(parse(text), initial);
  } catch (error) {
    const path = error.message.match(/^[.[]/) ? error.message : `: ${error.message}`;
    throw new ValueError(`cannot read the field ${field}${path}; it has ${text.slice(0, SHOWN_MAX)}`);
  }
}

/**
 * A map with one field for each entry.
 *
 * It begins in memory, and is attached to the fields of an object when it is the value of a property. It keeps each object that it has
 * handed out, so that `get` returns the same one again, and a change inside it is stored by {@link FieldMap.flush}.
 */
export class FieldMap {
  /** By key: `{ value, text }`, where `text` is the JSON that the field has for the value. In memory, only `value` or only `text`. */
  #known = new Map();
  /** `{ fields, prefix, type }`; undefined in memory. */
  #place;
  /** Reads the texts of entries in memory, which are from an earlier place. */
  #earlierType;

  /** Moves the entries to the fields whose keys begin with `prefix`, and uses these fields from now on. */
  static attach(map, fields, prefix, type) {
    const entries = map.#known;
    map.#known = new Map();
    map.#place = { fields, prefix, type };
    for (const [key, entry] of entries) {
      if ("value" in entry) map.set(key, entry.value);
      else fields.set(prefix + key, toBytes(entry.text));
    }
  }

  /** Moves the entries from their fields into memory. */
  static detach(map) {
    const entries = [...map.#stored("")].map(([key, text]) => [key, map.#known.get(key) ?? { text }]);
    map.clear();
    map.#known = new Map(entries);
    map.#earlierType = map.#place.type;
    map.#place = undefined;
  }

  /** Stores the changes inside the values that were handed out. */
  static flush(map) {
    const { fields, prefix, type } = map.#place;
    for (const [key, entry] of map.#known) {
      const text = textOf(prefix + key, type, entry.value);
      if (text !== entry.text) fields.set(prefix + key, toBytes((entry.text = text)));
    }
  }

  /** Reads an entry that does not have the type of the others. */
  static readJson(map, key) {
    const text = map.#text(key);
    return text && JSON.parse(text);
  }

  static writeJson(map, key, json) {
    const text = JSON.stringify(json);
    if (map.#place) map.#place.fields.set(map.#field(key), toBytes(text));
    else map.#known.set(key, { text });
  }

  get(key) {
    key = String(key);
    const known = this.#known.get(key);
    if (known && "value" in known) return known.value;
    const text = this.#text(key);
    return text === undefined ? undefined : this.#read(key, text);
  }

  set(key, value) {
    key = String(key);
    if (!this.#place) {
      this.#known.set(key, { value });
      return this;
    }
    const text = textOf(this.#field(key), this.#place.type, value);
    this.#place.fields.set(this.#field(key), toBytes(text));
    this.#keep(key, value, text);
    return this;
  }

  has(key) {
    key = String(key);
    return this.#place ? this.#place.fields.get(this.#field(key)) != null : this.#known.has(key);
  }

  delete(key) {
    key = String(key);
    const wasKnown = this.#known.delete(key);
    return this.#place ? this.#place.fields.delete(this.#field(key)) : wasKnown;
  }

  clear() {
    for (const key of this.keys()) this.delete(key);
  }

  *entries(prefix = "") {
    for (const [key, text] of this.#stored(prefix)) {
      const known = this.#known.get(key);
      yield [key, known && "value" in known ? known.value : this.#read(key, text)];
    }
  }

  *keys(prefix = "") {
    for (const [key] of this.#stored(prefix)) yield key;
  }

  *values(prefix) {
    for (const [, value] of this.entries(prefix)) yield value;
  }

  [Symbol.iterator]() {
    return this.entries();
  }

  #field(key) {
    if (!key.isWellFormed()) throw new ValueError(`the key ${JSON.stringify(key)} has a lone surrogate`);
    return (this.#place?.prefix ?? "") + key;
  }

  #text(key) {
    if (!this.#place) return this.#known.get(key)?.text;
    const bytes = this.#place.fields.get(this.#field(key));
    return bytes ? toText(bytes) : undefined;
  }

  #read(key, text) {
    const type = this.#place?.type ?? this.#earlierType;
    const value = valueOf(this.#field(key), type, text);
    // Compared with its own text, so that reading alone writes nothing, whatever the stored text looks like.
    this.#keep(key, value, typeof value === "object" ? textOf(this.#field(key), type, value) : text);
    return value;
  }

  /** Only objects can change without `set`, so the fields are enough for other values. */
  #keep(key, value, text) {
    if (!this.#place || (typeof value === "object" && value !== null)) this.#known.set(key, { value, text });
    else this.#known.delete(key);
  }

  /** The keys that begin with `prefix` in their order, each with its text. It sees what the loop of the caller writes. */
  *#stored(prefix) {
    if (!this.#place) {
      const keys = [...this.#known.keys()].filter((key) => key.startsWith(prefix)).sort();
      for (const key of keys) if (this.#known.has(key)) yield [key, this.#known.get(key).text];
      return;
    }
    const { fields, prefix: start } = this.#place;
    let page;
    let after = "";
    do {
      page = fields.list(start + prefix, after, PAGE);
      const writes = fields.writes;
      for (const { key, value } of page.items) {
        const bytes = fields.writes === writes ? value : fields.get(key);
        if (bytes) yield [key.slice(start.length), toText(bytes)];
      }
      after = page.items.at(-1)?.key;
    } while (page.more);
  }
}
