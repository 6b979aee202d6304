// @ts-check
// Finds objects without an index: if the gateway refuses a query, a walk examines all objects of
// the class in steps. Each walk shows its progress, and the user can stop and continue it.

import { ApiError, NoResponse, get, parse, path, send } from "./api.js";
import { count, h } from "./dom.js";

/** The most objects that a walk with an order returns. */
const ORDERED_OBJECTS_MAX = 1000;
/** Each page in an order costs a whole walk, so these pages are long. */
const ORDERED_PAGE_OBJECTS = 100;
/** The statuses after which the same step can succeed. */
const PASSING_STATUSES = new Set([429, 502, 503, 504]);

/**
 * The objects that the user has selected.
 * @typedef {object} Source
 * @property {string} name The class.
 * @property {import("./conditions.js").Selection} view
 * @property {AbortSignal} signal
 * @property {(panel: HTMLElement) => void} showProgress Puts the progress of a walk on the page.
 */

/** @typedef {{ id: string, omitted?: string[], bytes?: Record<string, string> }} Item */
/** @typedef {{ items?: Item[], count?: number, groups?: unknown[] }} Result */
/** @typedef {{ result: Result, examined: number, next: string | null }} Step */
/** @typedef {{ cursor?: string, skipped?: number }} WalkPosition */
/** @typedef {{ items: Item[], next: string | WalkPosition | null }} Page */

/**
 * Whether a walk may succeed after this error of a query. A malformed query fails in both.
 * @param {unknown} error
 */
export const needsWalk = (error) =>
  error instanceof ApiError && ["invalid", "deadline"].includes(error.problem.code);

/** @param {Source["view"]} view */
export const hasConditions = ({ where, filter }) => where.length > 0 || filter !== undefined;

/** @param {unknown} error */
const isPassing = (error) =>
  error instanceof NoResponse || (error instanceof ApiError && PASSING_STATUSES.has(error.status));

/**
 * Sends a JSON request with the conditions `where`, and returns its JSON response.
 * @param {Source} source
 * @param {"query" | "walk"} route
 * @param {object} body
 */
export async function post({ name, view, signal }, route, body, where = view.where) {
  const response = await send("POST", path(["classes", name, route], { where }), { body, signal });
  return parse(await response.text());
}

/** The progress bar of a walk, with a button that stops or continues the walk. */
class Progress {
  #label;
  #bar;
  #text = h("small");
  #button = h("button", { type: "button", onclick: () => this.#toggle() }, "Stop");
  #examined = 0;
  /** @type {number | undefined} */
  #total;
  /**
   * Is set while the walk is stopped. `#toggle` resolves it.
   * @type {(PromiseWithResolvers<void> & { reason: string }) | undefined}
   */
  #pause;

  /** @param {string} label */
  constructor(label) {
    this.#label = label;
    this.#bar = h("progress", { "aria-label": label });
    this.element = h("div", { class: "row walk" }, this.#bar, this.#text, this.#button);
    this.#draw();
  }

  /** @param {number} examined */
  advance(examined) {
    this.#examined = examined;
    this.#draw();
  }

  /** @param {number} total The number of objects in the class. */
  setTotal(total) {
    this.#total = total;
    this.#draw();
  }

  /** @param {string} reason */
  stop(reason) {
    this.#pause ??= { ...Promise.withResolvers(), reason };
    this.#draw();
  }

  /** Waits until the walk may send its next request. */
  async running() {
    await this.#pause?.promise;
  }

  #toggle() {
    if (!this.#pause) return this.stop("Stopped");
    this.#pause.resolve();
    this.#pause = undefined;
    this.#draw();
  }

  #draw() {
    const examined = `${count(this.#examined, "object")} examined`;
    const parts = [`${this.#label} without an index`, examined, this.#pause?.reason];
    this.#text.textContent = parts.filter(Boolean).join(" · ");
    this.#button.textContent = this.#pause ? "Continue" : "Stop";
    if (this.#total) this.#bar.value = this.#examined / this.#total;
  }
}

/**
 * Runs the steps of a walk until one has found objects, or until the last step. Returns that step.
 * @param {Source} source
 * @param {string} label
 * @param {object} query
 * @param {string} [cursor]
 * @returns {Promise<Step>}
 */
export async function walk(source, label, query, cursor) {
  const filtered = { ...query, filter: source.view.filter };
  const progress = new Progress(label);
  source.showProgress(progress.element);
  const ended = new AbortController();
  const measuring = { ...source, signal: AbortSignal.any([source.signal, ended.signal]) };
  // Without the size of the class, the bar only shows that the walk is running.
  measure(measuring, progress).catch(() => {});
  try {
    for (;;) {
      await progress.running();
      try {
        /** @type {Step} */
        const step = await post(source, "walk", { query: filtered, cursor });
        if (step.next === null || step.result?.items?.length) return step;
        cursor = step.next;
        progress.advance(step.examined);
      } catch (error) {
        if (!isPassing(error)) throw error;
        progress.stop(/** @type {Error} */ (error).message);
      }
    }
  } finally {
    ended.abort();
    progress.element.remove();
  }
}

/**
 * Counts all objects of the class for the length of the bar, by a walk that reads only their ids.
 * @param {Source} source
 * @param {Progress} progress
 */
async function measure(source, progress) {
  /** @type {string | null} */
  let cursor = null;
  for (;;) {
    await progress.running();
    /** @type {Step} */
    const step = await post(source, "walk", { query: { count: true }, cursor }, []);
    if (step.next === null) return progress.setTotal(step.examined);
    cursor = step.next;
  }
}

/**
 * A page of the selected objects, with or without an index.
 * @param {Source} source
 * @param {{ fields?: string[], limit: number }} wanted
 * @param {string | WalkPosition} [cursor] `next` of the previous page.
 * @returns {Promise<Page>}
 */
export async function findPage(source, { fields, limit }, cursor) {
  const { name, view, signal } = source;
  if (typeof cursor === "object") return walkPage(source, fields, limit, cursor);
  // The listing of objects takes no filter.
  if (view.filter) return walkPage(source, fields, limit, {});
  try {
    const url = path(["classes", name, "objects"], { ...view, field: fields, cursor, limit });
    return await get(url, signal);
  } catch (error) {
    // A query and a walk can have different orders, so neither continues the other.
    const isFirstPage = cursor === undefined;
    if (!isFirstPage || !(view.where.length || view.order) || !needsWalk(error)) throw error;
    return walkPage(source, fields, limit, {});
  }
}

/**
 * @param {Source} source
 * @param {string[] | undefined} fields
 * @param {number} limit
 * @param {WalkPosition} position
 * @returns {Promise<Page>}
 */
async function walkPage(source, fields, limit, { cursor, skipped = 0 }) {
  const { order } = source.view;
  if (!order) {
    const { result, next } = await walk(source, "Searching", { fields, limit }, cursor);
    return { items: itemsOf(result), next: next === null ? null : { cursor: next } };
  }

  if (skipped >= ORDERED_OBJECTS_MAX) {
    const first = count(ORDERED_OBJECTS_MAX, "object");
    throw new Error(`Without an index, an order reaches only the first ${first}. Add a filter.`);
  }
  const end = skipped + ORDERED_PAGE_OBJECTS;
  // One further object shows that there is a next page.
  const query = { order: order.split(","), fields, limit: Math.min(end + 1, ORDERED_OBJECTS_MAX) };
  const items = itemsOf((await walk(source, "Ordering", query)).result);
  const next = items.length === query.limit ? { skipped: end } : null;
  return { items: items.slice(skipped, end), next };
}

/**
 * The table leaves the values that are not JSON to the page of their object.
 * @param {Result} result
 */
export const itemsOf = ({ items = [] }) =>
  items.map((item) => ({ ...item, omitted: Object.keys(item.bytes ?? {}) }));
