// @ts-check
// What the table of a class selects, and its place in the address of the page.

import { href } from "./dom.js";

/**
 * The beginning of the ids, the conditions as the user has entered them, and the order.
 * @typedef {{ prefix: string, where: string[], order: string }} View
 */

/** @type {View} */
export const ALL_OBJECTS = { prefix: "", where: [], order: "" };

/**
 * The address of the view that this tab has shown last, by class.
 * @type {Map<string, string>}
 */
const addresses = new Map();

/**
 * @param {URLSearchParams} query
 * @returns {View}
 */
export const readView = (query) => ({
  prefix: query.get("prefix") ?? "",
  where: query.getAll("where"),
  order: query.get("order") ?? "",
});

/**
 * Puts a view into the address of the page.
 * @param {string} name The class.
 * @param {View} view
 */
export function storeView(name, { prefix, where, order }) {
  const all = [["prefix", prefix], ...where.map((one) => ["where", one]), ["order", order]];
  const search = String(new URLSearchParams(all.filter(([, value]) => value)));
  const address = href("classes", name, "objects") + (search && `?${search}`);
  addresses.set(name, address);
  history.replaceState(null, "", address);
}

/**
 * The address of the table of a class, with the filters and the order that it has had last.
 * @param {string} name
 */
export const listingAddress = (name) => addresses.get(name) ?? href("classes", name, "objects");
