import { ValueError } from "./errors.js";
import { isSameValue, textOf, valueOf } from "./field_text.js";
import type { FieldStore } from "./imports.js";
import { toText, type Json } from "./json.js";
import type { TextCodec } from "./text_codec.js";

/** The fields of an object, with the number of `writes` so far. */
export interface CountedFields extends FieldStore {
  writes: number;
}

/** The fields that hold the entries of a map. */
interface Place {
  fields: CountedFields;
  prefix: string;
  type: TextCodec;
}

/**
 * `text` is the JSON that the field has for the value. An entry in memory can have only one of the
 * two.
 */
type Entry<V> = { value: V; text?: string } | { text: string };

/** Selects entries of a {@link FieldMap} by their keys. All given members apply. */
export interface KeyRange {
  /** Only keys that begin with this text. */
  prefix?: string;
  /** Only this key and greater ones. */
  start?: string;
  /** Only keys that are greater than this one. */
  startAfter?: string;
  /** Only keys that are less than this one. */
  end?: string;
  /** Begin with the greatest key. */
  reverse?: boolean;
  /** The maximum number of entries. */
  limit?: number;
}

const PAGE = 100;

/**
 * A map with one field for each entry, for state that is too large to read in every call. Keys are
 * strings, values are anything that a property can be. Entries are ordered by key. A change inside
 * a value is stored, as in `map.get(key).count++`.
 *
 * In a unit test, the entries are in memory.
 */
export class FieldMap<V> implements Iterable<[string, V]> {
  /**
   * The map keeps each object that it has handed out, so that `get` returns the same one again, and
   * `flush` stores a change inside it.
   */
  #known = new Map<string, Entry<V>>();
  /**
   * A map begins in memory, and is attached to the fields of an object when it is the value of a
   * property.
   */
  #place: Place | undefined;
  /** Reads the texts of entries in memory, which are from an earlier place. */
  #earlierType: TextCodec | undefined;

  /**
   * Moves the entries to the fields whose keys begin with `prefix`, and uses these fields from now
   * on.
   * @internal
   */
  static attach<V>(map: FieldMap<V>, fields: CountedFields, prefix: string, type: TextCodec): void {
    const entries = map.#known;
    map.#known = new Map();
    map.#place = { fields, prefix, type };
    for (const [key, entry] of entries) {
      if ("value" in entry) map.set(key, entry.value);
      else fields.setText(prefix + key, entry.text);
    }
  }

  /**
   * Moves the entries from their fields into memory.
   * @internal
   */
  static detach<V>(map: FieldMap<V>): void {
    const entries = [...map.#stored({})].map(
      ([key, text]) => [key, map.#known.get(key) ?? { text: text! }] as const,
    );
    map.clear();
    map.#known = new Map(entries);
    map.#earlierType = map.#place!.type;
    map.#place = undefined;
  }

  /**
   * Deletes the entries of a map that another one has replaced, without reading them. Any further
   * use of it throws.
   * @internal
   */
  static discard<V>(map: FieldMap<V>): void {
    const place = map.#place!;
    map.clear();
    const fail = () => {
      throw new ValueError(
        `this is the old value of ${place.prefix.slice(0, -1)}, whose entries were deleted when ` +
          "its step ended; copy them in that step",
      );
    };
    map.#place = { ...place, fields: new Proxy(place.fields, { get: fail }) };
  }

  /**
   * Stores the changes inside the values that were handed out.
   * @internal
   */
  static flush<V>(map: FieldMap<V>): void {
    const { fields, prefix, type } = map.#place!;
    for (const [key, entry] of map.#known) {
      const text = textOf(prefix + key, type, (entry as { value: V }).value);
      if (!isSameValue(type, text, entry.text!)) fields.setText(prefix + key, text);
      entry.text = text;
    }
  }

  /**
   * Forgets the values that were handed out, after a `flush`.
   * @internal
   */
  static unload<V>(map: FieldMap<V>): void {
    map.#known.clear();
  }

  /**
   * Reads an entry that does not have the type of the others.
   * @internal
   */
  static readJson<V>(map: FieldMap<V>, key: string): Json | undefined {
    const text = map.#text(key);
    return text && JSON.parse(text);
  }

  /**
   * Writes such an entry.
   * @internal
   */
  static writeJson<V>(map: FieldMap<V>, key: string, json: Json): void {
    const text = JSON.stringify(json);
    if (map.#place) map.#place.fields.setText(map.#field(key), text);
    else map.#known.set(key, { text });
  }

  /** The number of entries. None of them is read for it. */
  get size(): number {
    if (!this.#place) return this.#known.size;
    const { fields, prefix } = this.#place;
    return prefix ? Number(fields.collectionSize(prefix.slice(0, -1))) : [...this.keys()].length;
  }

  get(key: string): V | undefined {
    key = String(key);
    const known = this.#known.get(key);
    if (known && "value" in known) return known.value;
    const text = this.#text(key);
    return text === undefined ? undefined : this.#read(key, text);
  }

  set(key: string, value: V): this {
    key = String(key);
    if (!this.#place) {
      this.#known.set(key, { value });
      return this;
    }
    const text = textOf(this.#field(key), this.#place.type, value);
    this.#place.fields.setText(this.#field(key), text);
    this.#keep(key, value, text);
    return this;
  }

  has(key: string): boolean {
    key = String(key);
    return this.#place
      ? this.#place.fields.missing([this.#field(key)]).length === 0
      : this.#known.has(key);
  }

  /** Returns whether the entry existed. */
  delete(key: string): boolean {
    key = String(key);
    const wasKnown = this.#known.delete(key);
    return this.#place ? this.#place.fields.delete(this.#field(key)) : wasKnown;
  }

  /** Deletes all entries, at a cost that does not grow with their number. */
  clear(): void {
    const place = this.#place;
    if (place?.prefix) place.fields.clearCollection(place.prefix.slice(0, -1));
    // The map of an upgrade has all fields of its object.
    else if (place) for (const key of this.keys()) this.delete(key);
    this.#known.clear();
  }

  /**
   * The entries of a range, or those whose keys begin with a text. Only these are read:
   * `entries({ reverse: true, limit: 50 })` costs the same in a map of any size.
   */
  *entries(range: KeyRange | string = {}): IterableIterator<[string, V]> {
    for (const [key, text] of this.#stored(range)) {
      const known = this.#known.get(key);
      yield [key, known && "value" in known ? known.value : this.#read(key, text!)];
    }
  }

  /** The keys of {@link entries}. */
  *keys(range: KeyRange | string = {}): IterableIterator<string> {
    for (const [key] of this.#stored(range)) yield key;
  }

  /** The values of {@link entries}. */
  *values(range?: KeyRange | string): IterableIterator<V> {
    for (const [, value] of this.entries(range)) yield value;
  }

  [Symbol.iterator](): IterableIterator<[string, V]> {
    return this.entries();
  }

  #field(key: string): string {
    if (!key.isWellFormed()) {
      throw new ValueError(`the key ${JSON.stringify(key)} has a lone surrogate`);
    }
    return (this.#place?.prefix ?? "") + key;
  }

  #text(key: string): string | undefined {
    if (!this.#place) return this.#known.get(key)?.text;
    return this.#place.fields.getText(this.#field(key)) ?? undefined;
  }

  #read(key: string, text: string): V {
    const type = this.#place?.type ?? this.#earlierType!;
    const value = valueOf(this.#field(key), type, text) as V;
    this.#keep(key, value, text);
    return value;
  }

  /** Only objects can change without `set`, so the fields are enough for other values. */
  #keep(key: string, value: V, text: string): void {
    if (!this.#place || (typeof value === "object" && value !== null)) {
      this.#known.set(key, { value, text });
    } else this.#known.delete(key);
  }

  /** The keys of a range, each with its text. It sees what the loop of the caller writes. */
  *#stored(range: KeyRange | string): Generator<[key: string, text: string | undefined]> {
    const scan = scanOf(typeof range === "string" ? { prefix: range } : range);
    if (!this.#place) {
      const keys = [...this.#known.keys()].filter((key) => isIn(scan, key)).sort();
      for (const key of (scan.reverse ? keys.reverse() : keys).slice(0, scan.limit)) {
        if (this.#known.has(key)) yield [key, this.#known.get(key)!.text];
      }
      return;
    }

    const { fields, prefix: name } = this.#place;
    const prefix = this.#field(scan.prefix);
    let start = this.#field(scan.start);
    let end = scan.end === undefined ? null : this.#field(scan.end);
    for (let left = scan.limit; left > 0;) {
      const page = fields.scan(prefix, start, end, scan.reverse, Math.min(left, PAGE));
      const writes = fields.writes;
      for (const { key, value } of page.items) {
        const text = fields.writes === writes ? toText(value) : fields.getText(key);
        if (text == null) continue;
        left--;
        yield [key.slice(name.length), text];
      }
      if (!page.more) return;
      if (scan.reverse) end = page.items.at(-1)!.key;
      else start = successor(page.items.at(-1)!.key);
    }
  }
}

/** A range with its defaults. */
type Scan = Required<Omit<KeyRange, "startAfter" | "end">> & Pick<KeyRange, "end">;

/** The least text that is greater than `key`. */
const successor = (key: string): string => `${key}\0`;

function scanOf(range: KeyRange): Scan {
  const { prefix = "", start, startAfter, end, reverse = false, limit = Infinity } = range;
  if (start !== undefined && startAfter !== undefined) {
    throw new TypeError("a range of keys has either start or startAfter");
  }
  if (!(limit >= 0) || Math.floor(limit) !== limit) {
    throw new RangeError(`the limit of a range is a whole number from 0, not ${limit}`);
  }
  const first = startAfter === undefined ? (start ?? "") : successor(startAfter);
  return { prefix, start: first, end, reverse, limit };
}

const isIn = ({ prefix, start, end }: Scan, key: string): boolean =>
  key.startsWith(prefix) && key >= start && (end === undefined || key < end);
