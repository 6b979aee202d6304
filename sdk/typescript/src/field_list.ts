import { FieldMap } from "./field_map.js";

/** Key of `[start, end]`: the position of the first element, and that after the last one. An empty list has no such entry. */
const BOUNDS = "bounds";

/** A list with one field for each element. The key of an element is its position, which never changes and can be negative. */
export class FieldList {
  #entries = new FieldMap();

  /** The map with the fields of a list. */
  static entriesOf(list) {
    return list.#entries;
  }

  get length() {
    const [start, end] = this.#bounds();
    return end - start;
  }

  at(index) {
    const position = this.#position(index);
    return position === undefined ? undefined : this.#entries.get(position);
  }

  set(index, value) {
    const position = this.#position(index);
    if (position === undefined) throw new RangeError(`cannot set the element ${index} of a list with the length ${this.length}`);
    this.#entries.set(position, value);
    return this;
  }

  push(value) {
    const [start, end] = this.#bounds();
    this.#entries.set(end, value);
    return this.#setBounds(start, end + 1);
  }

  unshift(value) {
    const [start, end] = this.#bounds();
    this.#entries.set(start - 1, value);
    return this.#setBounds(start - 1, end);
  }

  pop() {
    const [start, end] = this.#bounds();
    if (start === end) return undefined;
    this.#setBounds(start, end - 1);
    return this.#take(end - 1);
  }

  shift() {
    const [start, end] = this.#bounds();
    if (start === end) return undefined;
    this.#setBounds(start + 1, end);
    return this.#take(start);
  }

  clear() {
    this.#entries.clear();
  }

  *[Symbol.iterator]() {
    const [start, end] = this.#bounds();
    for (let position = start; position < end; position++) {
      const value = this.#entries.get(position);
      // the loop of the caller may have removed it
      if (value !== undefined || this.#entries.has(position)) yield value;
    }
  }

  #bounds() {
    return FieldMap.readJson(this.#entries, BOUNDS) ?? [0, 0];
  }

  /** Returns the new length. */
  #setBounds(start, end) {
    if (start === end) this.#entries.delete(BOUNDS);
    else FieldMap.writeJson(this.#entries, BOUNDS, [start, end]);
    return end - start;
  }

  #position(index) {
    const [start, end] = this.#bounds();
    const position = (index < 0 ? end : start) + index;
    return Number.isInteger(index) && position >= start && position < end ? position : undefined;
  }

  #take(position) {
    const value = this.#entries.get(position);
    this.#entries.delete(position);
    return value;
  }
}
