// @ts-check
// Reads and changes the work of a class. A change applies only to the items that the user has seen.

import { ApiError, get, parse, path, send } from "./api.js";
import { may } from "./permissions.js";
import { writeAdmin } from "./write.js";

const REQUEST_ITEMS_MAX = 100;
/** In these states an item waits for an operator, and does not change by itself. */
export const STOPPED_STATES = ["paused", "dead-letter"];

/**
 * The members of an item of work that a change depends on.
 * @typedef {object} Item
 * @property {string} id
 * @property {string} kind
 * @property {string} state
 * @property {string[]} verbs
 * @property {string | null} object
 * @property {string | null} invocation
 * @property {string | null} step
 * @property {number} attempts
 * @property {boolean} cancelled
 * @property {unknown} due_at_ms
 * @property {number | null} ended_at_ms
 * @property {object | null} effects Present if a retry repeats effects.
 * @property {{ detail: string, error?: unknown } | null} problem
 * @property {unknown} payload
 */
/** @typedef {Record<string, string | string[] | null | undefined>} Filter */
/** @typedef {{ items: Item[], next: string | null }} Page */

/**
 * The first `wanted` items of a class's work that match `filter`, and the next cursor.
 * @param {string} name
 * @param {Filter} filter
 * @param {number} wanted
 * @param {AbortSignal} [signal]
 * @returns {Promise<Page>}
 */
export async function readWork(name, filter, wanted, signal) {
  const items = [];
  let cursor;
  do {
    const limit = Math.min(wanted - items.length, REQUEST_ITEMS_MAX);
    const url = path(["classes", name, "work"], { ...filter, limit, cursor });
    const page = parsePage(await (await send("GET", url, { signal })).text());
    items.push(...page.items);
    cursor = page.next;
  } while (cursor && items.length < wanted);
  return { items, next: cursor };
}

/**
 * The exact parser fails at a deeply nested value, with which one message would hide all other
 * work. Such a page is shown without the values of guests.
 * @param {string} text
 * @returns {Page}
 */
function parsePage(text) {
  try {
    return parse(text);
  } catch {
    const page = JSON.parse(text);
    for (const item of page.items) {
      item.payload = null;
      delete item.problem?.error;
    }
    return page;
  }
}

/**
 * Returns a function that takes from an item the verbs for which the key has no scope.
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<(item: Item) => Item>}
 */
export async function permittedVerbs(name, signal) {
  try {
    const document = await get(path(["classes", name]), signal);
    return (item) =>
      may(document, item.kind === "timer" ? "write" : "admin") ? item : { ...item, verbs: [] };
  } catch (error) {
    // A class that is not deployed can have dead letters.
    if (error instanceof ApiError && error.status === 404) return (item) => item;
    throw error;
  }
}

/** @param {Item} item */
export const isStopped = (item) => STOPPED_STATES.includes(item.state);

/**
 * A text that changes when a decision about the item may be out of date: if another task or timer
 * has taken its id, or if a stopped item was retried. The progress of other work does not count.
 * @param {Item} item
 */
export const fingerprint = (item) =>
  JSON.stringify([
    [item.kind, item.object, item.id, item.invocation],
    item.kind === "timer" && item.due_at_ms,
    isStopped(item) && [item.state, item.step, item.attempts, item.ended_at_ms],
    isStopped(item) && item.problem?.detail,
  ]);

/**
 * Retries, cancels or purges one item, unless it differs from `seen`. Returns false if the item has
 * changed between that check and the request. Throws the errors of `writeAdmin`.
 * @param {string} name
 * @param {Item} seen
 * @param {"retry" | "cancel" | "purge"} action
 * @param {{ force?: boolean, latest?: boolean }} [options]
 */
export async function changeItem(name, seen, action, options = {}) {
  const { id, kind, object } = seen;
  // The gateway checks the state together with the change.
  const filter = { object, kind, state: isStopped(seen) ? seen.state : null };
  const present = async () => {
    const { items } = await readWork(name, { ...filter, id }, REQUEST_ITEMS_MAX);
    return items.find((item) => fingerprint(item) === fingerprint(seen));
  };
  // Work that is not stopped also disappears by itself, so its absence proves only a purge.
  const hasTakenEffect = async () => {
    const item = await present();
    if (!item) return isStopped(seen) || action === "purge";
    return action === "cancel" && !options.force && item.cancelled;
  };

  const url =
    action === "cancel"
      ? path(["classes", name, "work", id, action], { ...filter, ...options })
      : path(["classes", name, "work", action], { ...filter, ...options, id });
  const response = await writeAdmin("POST", url, {
    subject: `the ${kind} ${id}`,
    isAsSeen: async () => Boolean(await present()),
    hasTakenEffect,
  });
  return response?.status !== 200 || (await response.json()).count > 0;
}

/**
 * The items of a listing that "Retry all" or "Purge all" changes, if one request can name them all.
 * Otherwise returns null, and the request has only the filter of the listing.
 * @param {Page} page
 * @param {"retry" | "purge"} action
 */
export function namedItems({ items, next }, action) {
  if (next || items.length > REQUEST_ITEMS_MAX) return null;
  // The gateway repeats the effects of a message or workflow if a retry names it.
  const repeatsEffects = (/** @type {Item} */ item) =>
    action === "retry" && item.effects && item.kind !== "lock";
  return items.filter((item) => item.verbs.includes(action) && !repeatsEffects(item));
}

/**
 * Retries or purges the work that matches `filter`, and returns the number of changed items. With
 * `named`, work that has appeared since the user has seen the listing stays as it is.
 * @param {string} name
 * @param {Filter} filter
 * @param {Item[] | null} named Not empty.
 * @param {"retry" | "purge"} action
 * @returns {Promise<number>}
 */
export async function changeAll(name, filter, named, action) {
  const distinct = (/** @type {"id" | "kind" | "state"} */ member) => [
    ...new Set(named?.map((item) => item[member])),
  ];
  const seen = named && { id: distinct("id"), kind: distinct("kind"), state: distinct("state") };
  const url = path(["classes", name, "work", action], { ...filter, ...seen });
  const response = /** @type {Response} */ (await writeAdmin("POST", url));
  return (await response.json()).count;
}
