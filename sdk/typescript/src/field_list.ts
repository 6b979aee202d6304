import { FieldMap } from "./field_map.js";

type Bounds = [start: number, end: number];

/**
 * Key of `[start, end]`: the position of the first element, and that after the last one. An empty
 * list has no such entry.
 */
const BOUNDS = "bounds";

/**
 * A list with one field for each element, for state that is too large to read in every call.
 * Elements are anything that a property can be, and a change inside one is stored. Adding or
 * removing one at either end writes two fields, whatever the length.
 *
 * In a unit test, the elements are in memory.
 */
export class FieldList<V> implements Iterable<V> {
  /** The key of an element is its position, which never changes and can be negative. */
  #entries = new FieldMap<V>();

  /**
   * The map with the fields of a list.
   * @internal
   */
  static entriesOf<V>(list: FieldList<V>): FieldMap<V> {
    return list.#entries;
  }

  get length(): number {
    const [start, end] = this.#bounds();
    return end - start;
  }

  /** Returns an element. A negative index counts from the end. */
  at(index: number): V | undefined {
    const position = this.#position(index);
    return position === undefined ? undefined : this.#entries.get(String(position));
  }

  /** Replaces an element. Throws a `RangeError` if there is none with this index. */
  set(index: number, value: V): this {
    const position = this.#position(index);
    if (position === undefined) {
      throw new RangeError(
        `cannot set the element ${index} of a list with the length ${this.length}`,
      );
    }
    this.#entries.set(String(position), value);
    return this;
  }

  /** Adds a last element, and returns the new length. */
  push(value: V): number {
    const [start, end] = this.#bounds();
    this.#entries.set(String(end), value);
    return this.#setBounds(start, end + 1);
  }

  /** Adds a first element, and returns the new length. */
  unshift(value: V): number {
    const [start, end] = this.#bounds();
    this.#entries.set(String(start - 1), value);
    return this.#setBounds(start - 1, end);
  }

  /** Removes and returns the last element. */
  pop(): V | undefined {
    const [start, end] = this.#bounds();
    if (start === end) return undefined;
    this.#setBounds(start, end - 1);
    return this.#take(end - 1);
  }

  /** Removes and returns the first element. */
  shift(): V | undefined {
    const [start, end] = this.#bounds();
    if (start === end) return undefined;
    this.#setBounds(start + 1, end);
    return this.#take(start);
  }

  /** Removes all elements, at a cost that does not grow with their number. */
  clear(): void {
    this.#entries.clear();
  }

  /**
   * Returns the elements from `start` on and before `end`, like the method of an array. Only these
   * are read: `slice(-50)` costs the same in a list of any length.
   */
  slice(start = 0, end: number = Infinity): V[] {
    const [first, last] = this.#bounds();
    const positionOf = (index: number) => {
      const whole = Math.trunc(index) || 0;
      return whole < 0 ? Math.max(last + whole, first) : Math.min(first + whole, last);
    };
    return [...FieldMap.numbered(this.#entries, positionOf(start), positionOf(end))];
  }

  [Symbol.iterator](): IterableIterator<V> {
    return FieldMap.numbered(this.#entries, ...this.#bounds());
  }

  #bounds(): Bounds {
    return (FieldMap.readJson(this.#entries, BOUNDS) as Bounds | undefined) ?? [0, 0];
  }

  /** Returns the new length. */
  #setBounds(start: number, end: number): number {
    if (start === end) this.#entries.delete(BOUNDS);
    else FieldMap.writeJson(this.#entries, BOUNDS, [start, end]);
    return end - start;
  }

  #position(index: number): number | undefined {
    const [start, end] = this.#bounds();
    const position = (index < 0 ? end : start) + index;
    return Number.isInteger(index) && position >= start && position < end ? position : undefined;
  }

  #take(position: number): V | undefined {
    const value = this.#entries.get(String(position));
    this.#entries.delete(String(position));
    return value;
  }
}
