// @ts-check
// Reads the fields of an object: a single field, or a range of keys in pages. The gateway lists the
// fields in the order of their keys, so a large collection can come before any other field.

import { ApiError, parse, path, send } from "./api.js";
import { button, field, h, notify } from "./dom.js";

/** @typedef {{ key: string, value: unknown, expires_at_ms?: number }} Item */
/** @typedef {{ items: Item[], next: string | null, tag: string | null }} Page */

/**
 * A field as one read has returned it.
 * @typedef {object} StoredField
 * @property {unknown} value Undefined if the field has no value.
 * @property {number} [expires] When the field expires, in milliseconds since the Unix epoch.
 * @property {string | null} tag The ETag of the object in that read; null if it does not exist.
 */

/**
 * Reads a page of the fields of the object with the path `names`. Its ETag `tag` is null if the
 * object does not exist.
 * @param {string[]} names
 * @param {{ prefix?: string, cursor?: string, limit: number }} query
 * @param {AbortSignal} signal
 * @returns {Promise<Page>}
 */
export async function readFields(names, query, signal) {
  try {
    const response = await send("GET", path([...names, "fields"], query), { signal });
    return { ...parse(await response.text()), tag: response.headers.get("etag") };
  } catch (error) {
    if (!(error instanceof ApiError) || error.status !== 404) throw error;
    return { items: [], next: null, tag: null };
  }
}

/**
 * The field with this key, according to a page that covers the key.
 * @param {Page} page
 * @param {string} key
 * @returns {StoredField}
 */
export function fieldOf({ items, tag }, key) {
  const item = items.find((one) => one.key === key);
  return { value: item?.value, expires: item?.expires_at_ms, tag };
}

/**
 * Reads one field. It is the first of the fields whose keys begin with its key.
 * @param {string[]} names
 * @param {string} key
 * @param {AbortSignal} signal
 */
export async function readField(names, key, signal) {
  /** @type {Page | undefined} */
  let page;
  do {
    const cursor = page?.next ?? undefined;
    page = await readFields(names, { prefix: key, cursor, limit: 1 }, signal);
  } while (!page.items.length && page.next);
  return fieldOf(page, key);
}

/** The position in the fields with a prefix, and its controls. A single page needs no controls. */
export class FieldPager {
  element;
  #range;
  #buttons;
  /** @type {string[]} The cursors of the pages after the first one, up to the current page. */
  #cursors = [];
  /** @type {string | null} */
  #next = null;
  #search = /** @type {HTMLInputElement} */ (
    h("input", { type: "search", autocomplete: "off", spellcheck: "false" })
  );
  #status = h("span", { role: "status" });

  /**
   * @param {{ names: string[], prefix: string, limit: number, signal: AbortSignal }} range
   * @param {string} noun Names the fields, such as `entries of stock`.
   * @param {() => Promise<void>} moved Shows the page, after the user has chosen another one.
   */
  constructor(range, noun, moved) {
    this.#range = { ...range, noun };
    const previous = () => {
      this.#cursors.pop();
      return moved();
    };
    const next = () => {
      if (this.#next) this.#cursors.push(this.#next);
      this.#next = null;
      return moved();
    };
    this.#search.addEventListener("input", () => {
      this.#cursors = [];
      this.#next = null;
      moved().catch(notify);
    });
    this.#buttons = [
      button("Previous", previous, { "aria-label": `Previous ${noun}` }),
      button("Next", next, { "aria-label": `Next ${noun}` }),
    ];
    this.element = h(
      "div",
      { class: "pager", hidden: true },
      h("div", { class: "row" }, this.#buttons, this.#status),
      field(`Find ${noun}`, "key prefix", this.#search),
    );
  }

  /** Reads the current page. `isComplete` says that the page has all fields of the range. */
  async read() {
    const { names, prefix, limit, signal, noun } = this.#range;
    const [search, cursor] = [this.#search.value, this.#cursors.at(-1)];
    const page = await readFields(names, { prefix: prefix + search, cursor, limit }, signal);
    const isComplete = !search && !cursor && !page.next;
    // The cursor of a page that the user has left meanwhile does not continue the current page.
    if (search === this.#search.value && cursor === this.#cursors.at(-1)) this.#next = page.next;
    const rest = page.next ? `Further ${noun} may be on the next page.` : "This is the last page.";
    this.#status.textContent = `Page ${this.#cursors.length + 1}. ${rest}`;
    const focused = document.activeElement;
    this.element.hidden = isComplete && !this.element.contains(focused);
    const [previous, next] = this.#buttons;
    previous.hidden = !cursor;
    next.hidden = !page.next;
    if (this.#buttons.some((one) => one === focused && one.hidden)) {
      (this.#buttons.find((one) => !one.hidden) ?? this.#search).focus();
    }
    return { ...page, isComplete };
  }
}

/**
 * The version in the ETag of an object.
 * @param {string} tag
 */
export const versionOf = (tag) => tag.match(/(?<=\.)\d+/)?.[0];
