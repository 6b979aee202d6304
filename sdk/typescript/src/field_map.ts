import { ValueError } from "./errors.js";
import { isNumber, removeOldExpiry } from "./expiry.js";
import { loadedFrom, textOf } from "./field_text.js";
import type { FieldStore, Option } from "./imports.js";
import type { Json } from "./json.js";
import type { Loaded } from "./snapshots.js";
import type { FieldCodec } from "./text_codec.js";

/** The fields of an object, with the number of `writes` so far. */
export interface CountedFields extends FieldStore {
  writes: number;
}

/** The fields that hold the entries of a map. */
interface Place {
  fields: CountedFields;
  prefix: string;
  type: FieldCodec;
}

/**
 * A value that was read has its snapshot, and one that was written the JSON `text` of its field. An
 * entry in memory can also have only a value, or only a text.
 */
type Entry<V> = Loaded<V> | { value: V; text?: string } | { text: string };

/** Entries as the host has sent them. `text` is the JSON array of their values, if any. */
interface Page {
  keys: string[];
  text: Option<string>;
}

/** What an iteration yields for an entry. */
type Part = "key" | "value" | "entry";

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

/** Pages grow, so that a loop which ends early has read little, and a long one needs few. */
const FIRST_PAGE = 64;
const PAGE_MAX = 1000;
const nextPage = (size: number) => Math.min(size * 8, PAGE_MAX);

/**
 * A map with one field for each entry, for state that is too large to read in every call. Keys are
 * strings, values are anything that a property can be. Entries are ordered by key. A change inside
 * a value is stored, as in `map.get(key).count++`. A loop sees changes and deletions, but not
 * the entries that are added during it.
 *
 * In a unit test, the entries are in memory.
 */
export class FieldMap<V> implements Iterable<[string, V]> {
  /**
   * The map keeps each object that it has handed out, so that `get` returns the same one again, and
   * `flush` stores a change inside it.
   */
  #known = new Map<string, Entry<V>>();
  /** The keys of the objects that were handed out since the last flush. */
  #recent = new Set<string>();
  /** The keys that were added since the first loop began. Loops leave them out. */
  #added: string[] | undefined;
  /**
   * A map begins in memory, and is attached to the fields of an object when it is the value of a
   * property.
   */
  #place: Place | undefined;
  /** Reads the texts of entries in memory, which are from an earlier place. */
  #earlierType: FieldCodec | undefined;
  /** Until an entry is read, the host itself takes each `set` for a replacement. */
  #isRead = false;
  /** The keys for which `get` has returned a number. Setting another number keeps their expiry. */
  #readNumbers: Set<string> | undefined;
  /** A loop has yielded numbers. Their keys are not kept, so that a long loop needs no memory. */
  #hasYieldedNumbers = false;

  /**
   * Moves the entries to the fields whose keys begin with `prefix`, and uses these fields from now
   * on.
   * @internal
   */
  static attach<V>(
    map: FieldMap<V>,
    fields: CountedFields,
    prefix: string,
    type: FieldCodec,
  ): void {
    const entries = map.#known;
    map.#known = new Map();
    map.#place = { fields, prefix, type };
    for (const [key, entry] of entries) {
      if ("value" in entry) map.#store(key, entry.value);
      else fields.setText(prefix + key, entry.text);
    }
  }

  /**
   * Moves the entries from their fields into memory.
   * @internal
   */
  static detach<V>(map: FieldMap<V>): void {
    const entries = [...map.keys()].map(
      (key) => [key, map.#known.get(key) ?? { text: map.#text(key)! }] as const,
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
    map.#known.forEach((entry, key) => map.#storeChange(key, entry));
    map.#recent.clear();
  }

  /**
   * The same for those that were handed out since the last time. With all of them, a loop that
   * makes a call for each entry would take quadratic time.
   * @internal
   */
  static flushRecent<V>(map: FieldMap<V>): void {
    for (const key of map.#recent) {
      const entry = map.#known.get(key);
      if (entry) map.#storeChange(key, entry);
    }
    map.#recent.clear();
  }

  /**
   * Forgets the values that were handed out, after a `flush`.
   * @internal
   */
  static unload<V>(map: FieldMap<V>): void {
    // A loop that is still running can tell by the new one.
    map.#known = new Map();
  }

  /**
   * The values of the entries whose keys are the numbers from `start` on and before `end`.
   * @internal
   */
  static numbered<V>(map: FieldMap<V>, start: number, end: number): IterableIterator<V> {
    return map.#iterate(map.#numberedPages(start, end), "value") as IterableIterator<V>;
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
    this.#isRead = true;
    const known = this.#known.get(key);
    if (known && "value" in known) {
      this.#recent.add(key);
      return known.value;
    }
    const text = this.#text(key);
    return text === undefined ? undefined : this.#read(key, text);
  }

  set(key: string, value: V): this {
    key = String(key);
    if (this.#added && !this.#known.has(key) && !this.has(key)) this.#added.push(key);
    // An upgrade, whose map has no prefix, converts values and does not replace them.
    const keepsExpiry =
      !this.#isRead ||
      !this.#place?.prefix ||
      (isNumber(value) &&
        (this.#hasYieldedNumbers ||
          this.#readNumbers?.has(key) ||
          isNumber((this.#known.get(key) as { value?: V } | undefined)?.value)));
    this.#store(key, value);
    if (!keepsExpiry) removeOldExpiry(this.#field(key));
    return this;
  }

  has(key: string): boolean {
    key = String(key);
    this.#isRead = true;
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
    FieldMap.unload(this);
  }

  /**
   * The entries of a range, or those whose keys begin with a text. Only these are read:
   * `entries({ reverse: true, limit: 50 })` costs the same in a map of any size.
   */
  entries(range: KeyRange | string = {}): IterableIterator<[string, V]> {
    return this.#scan(range, "entry") as IterableIterator<[string, V]>;
  }

  /** The keys of {@link entries}. */
  keys(range: KeyRange | string = {}): IterableIterator<string> {
    return this.#scan(range, "key") as IterableIterator<string>;
  }

  /** The values of {@link entries}. */
  values(range: KeyRange | string = {}): IterableIterator<V> {
    return this.#scan(range, "value") as IterableIterator<V>;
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
    if (!this.#place) return (this.#known.get(key) as { text?: string } | undefined)?.text;
    return this.#place.fields.getText(this.#field(key)) ?? undefined;
  }

  #store(key: string, value: V): void {
    if (!this.#place) return this.#keep(key, { value });
    const text = textOf(this.#field(key), this.#place.type, value);
    this.#place.fields.setText(this.#field(key), text);
    this.#keep(key, { value, text });
  }

  #storeChange(key: string, entry: Entry<V>): void {
    const { value, comparer, snapshot } = entry as Loaded<V>;
    if (comparer?.isSame(value, snapshot)) return;

    const { fields, prefix, type } = this.#place!;
    const text = textOf(prefix + key, type, value);
    const stored = "text" in entry ? entry.text : fields.getText(prefix + key);
    if (text !== stored) fields.setText(prefix + key, text);
    this.#known.set(key, { value, text });
  }

  #read(key: string, text: string): V {
    const type = this.#place?.type ?? this.#earlierType!;
    const entry = loadedFrom(this.#field(key), type, text) as Loaded<V>;
    this.#keep(key, this.#place ? entry : { value: entry.value, text });
    if (isNumber(entry.value)) (this.#readNumbers ??= new Set()).add(key);
    return entry.value;
  }

  /** Only objects can change without `set`, so the fields are enough for other values. */
  #keep(key: string, entry: Entry<V> & { value: V }): void {
    if (!this.#place || (typeof entry.value === "object" && entry.value !== null)) {
      this.#known.set(key, entry);
      this.#recent.add(key);
    } else this.#known.delete(key);
  }

  #scan(range: KeyRange | string, part: Part): Generator<unknown> {
    const scan = scanOf(typeof range === "string" ? { prefix: range } : range);
    return this.#iterate(this.#scannedPages(scan), part, scan.limit);
  }

  /** Yields up to `limit` entries of these pages. It sees what the loop of the caller writes. */
  *#iterate(pages: Iterable<Page>, part: Part, limit: number = Infinity): Generator<unknown> {
    if (limit === 0) return;
    this.#isRead = true;
    for (const page of pages) {
      const { keys } = page;
      const known = this.#known;
      const read = part === "key" ? undefined : this.#parse(page);
      const fields = this.#place?.fields;
      const writes = fields?.writes;

      for (let index = 0; index < keys.length; index++) {
        const key = keys[index];
        const isCurrent = fields && fields.writes === writes && this.#known === known;
        if (part === "key") {
          if (!isCurrent && !this.has(key)) continue;
          yield key;
        } else if (isCurrent && read && !known.has(key)) {
          const { value } = read[index];
          if (typeof value === "object" && value !== null) {
            known.set(key, read[index]);
            this.#recent.add(key);
          } else this.#hasYieldedNumbers ||= isNumber(value);
          yield part === "value" ? value : [key, value];
        } else {
          const value = this.get(key);
          if (value === undefined && !this.has(key)) continue;
          yield part === "value" ? value : [key, value];
        }
        if (--limit === 0) return;
      }
    }
  }

  /** A call in the loop of the caller can move the map, so each page asks for its place. */
  *#scannedPages(scan: Scan): Generator<Page> {
    const { prefix, reverse, limit } = scan;
    let { start, end } = scan;
    const added = (this.#added ??= []);
    const addedBefore = added.length;
    const withoutAdded = (keys: string[], text: Page["text"]): Page => {
      if (added.length === addedBefore) return { keys, text };
      const skipped = new Set(added.slice(addedBefore));
      const kept = keys.filter((key) => !skipped.has(key));
      return { keys: kept, text: kept.length === keys.length ? text : undefined };
    };

    // A caller that names a limit is likely to use all those entries.
    let size = limit === Infinity ? FIRST_PAGE : Math.min(limit, PAGE_MAX);
    for (let left = limit; this.#place; size = nextPage(size)) {
      const page = this.#place.fields.scanJson(
        this.#field(prefix),
        this.#field(start),
        end === undefined ? null : this.#field(end),
        reverse,
        // The caller asks for more than its limit if it has deleted some of them.
        Math.min(Math.max(left, 1), size),
      );
      let keys: string[] = JSON.parse(page.keys);
      if (prefix) keys = keys.map((key) => prefix + key);
      const visited = withoutAdded(keys, page.values);
      yield visited;

      if (!page.more) return;
      left -= visited.keys.length;
      if (reverse) end = keys.at(-1)!;
      else start = successor(keys.at(-1)!);
    }

    const rest = { ...scan, start, end };
    const keys = [...this.#known.keys()].filter((key) => isIn(rest, key)).sort();
    yield withoutAdded(reverse ? keys.reverse() : keys, undefined);
  }

  *#numberedPages(start: number, end: number): Generator<Page> {
    for (let size = FIRST_PAGE; start < end; size = nextPage(size)) {
      const keys: string[] = [];
      while (start < end && keys.length < size) keys.push(`${start++}`);
      yield { keys, text: this.#place?.fields.getJson(this.#place.prefix, keys) };
    }
  }

  /** The values of a page; undefined if they must be read one by one, or are all known. */
  #parse({ keys, text }: Page): Loaded<V>[] | undefined {
    if (text == null || keys.every((key) => this.#known.has(key))) return undefined;
    return this.#place!.type.loadAll(text) as Loaded<V>[] | undefined;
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
