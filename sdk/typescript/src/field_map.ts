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
    const entries = [...map.#stored("")].map(
      ([key, text]) => [key, map.#known.get(key) ?? { text: text! }] as const,
    );
    map.clear();
    map.#known = new Map(entries);
    map.#earlierType = map.#place!.type;
    map.#place = undefined;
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

  /** Deletes all entries. */
  clear(): void {
    for (const key of this.keys()) this.delete(key);
  }

  /** The entries whose keys begin with `prefix`. */
  *entries(prefix = ""): IterableIterator<[string, V]> {
    for (const [key, text] of this.#stored(prefix)) {
      const known = this.#known.get(key);
      yield [key, known && "value" in known ? known.value : this.#read(key, text!)];
    }
  }

  *keys(prefix = ""): IterableIterator<string> {
    for (const [key] of this.#stored(prefix)) yield key;
  }

  *values(prefix?: string): IterableIterator<V> {
    for (const [, value] of this.entries(prefix)) yield value;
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

  /**
   * The keys that begin with `prefix` in their order, each with its text. It sees what the loop of
   * the caller writes.
   */
  *#stored(prefix: string): Generator<[key: string, text: string | undefined]> {
    if (!this.#place) {
      const keys = [...this.#known.keys()].filter((key) => key.startsWith(prefix)).sort();
      for (const key of keys) if (this.#known.has(key)) yield [key, this.#known.get(key)!.text];
      return;
    }
    const { fields, prefix: start } = this.#place;
    let page;
    let after = "";
    do {
      page = fields.list(start + prefix, after, PAGE);
      const writes = fields.writes;
      for (const { key, value } of page.items) {
        const text = fields.writes === writes ? toText(value) : fields.getText(key);
        if (text != null) yield [key.slice(start.length), text];
      }
      after = page.items.at(-1)?.key ?? after;
    } while (page.more);
  }
}
