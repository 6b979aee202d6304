// @ts-check
// Reads the rows of the table of objects.

import { ApiError } from "./api.js";
import { readFields, versionOf } from "./field-pages.js";
import { findPage, hasConditions, itemsOf, post } from "./walk.js";

/** @import { DeclaredState } from "./schema.js" */
/** @import { Item, Page, Source as QuerySource, WalkPosition } from "./walk.js" */
/** @typedef {QuerySource & { state: DeclaredState }} Source */
/** @typedef {Item & { fields?: Record<string, unknown>, isPartial?: boolean }} Row */

const PAGE_OBJECTS = 25;
/** The most fields that a query returns. */
export const COLUMNS_MAX = 32;
/** The fields that are read of an object if no query returns them. */
export const READ_FIELDS_MAX = 100;

/**
 * A page of the selected objects with their fields. One query returns the declared fields, but it
 * selects no prefix of ids, and fails for a large class without an index. The page then consists of
 * ids, whose fields are read afterwards.
 * @param {Source} source
 * @param {string | WalkPosition} [cursor]
 * @returns {Promise<Page>}
 */
export async function readPage(source, cursor) {
  const { state, view } = source;
  /** @param {string[]} [fields] */
  const list = (fields) => findPage(source, { fields, limit: PAGE_OBJECTS }, cursor);
  if (state.keys.length > 0 && !view.prefix) {
    try {
      const keys = state.keys.slice(0, COLUMNS_MAX);
      const { items, next } = await list(keys);
      return { items: items.map((item) => withInitialValues(state, keys, item)), next };
    } catch (error) {
      if (!(error instanceof ApiError) || hasConditions(view) || view.order) throw error;
    }
  }

  const { items, next } = await list();
  const ids = items.map(({ id }) => id);
  return { items: await readRows(source, ids), next };
}

/**
 * A listing has only the stored fields, but conditions, orders and methods see the initial values
 * of the other fields.
 * @param {DeclaredState} state
 * @param {string[]} keys
 * @param {Row} row
 * @returns {Row}
 */
function withInitialValues(state, keys, row) {
  const initial = keys
    .filter((key) => !row.omitted?.includes(key))
    .map((key) => [key, state.schemaOf(key).default])
    .filter(([, value]) => value !== undefined);
  return { ...row, fields: { ...Object.fromEntries(initial), ...row.fields } };
}

/**
 * The objects with these ids, without those that do not exist. A query also returns the initial
 * values of declared fields. It fails if the values are too large, or if an object cannot be
 * migrated. The table then shows what the objects store.
 * @param {Source} source
 * @param {string[]} ids
 * @returns {Promise<Row[]>}
 */
export async function readRows(source, ids) {
  const fields = source.state.keys.slice(0, COLUMNS_MAX);
  if (fields.length > 0) {
    try {
      return itemsOf(await post(source, "query", { ids, fields }, []));
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
    }
  }
  const rows = await Promise.all(ids.map((id) => readStored(source, id)));
  return rows.filter((row) => row !== null);
}

/**
 * The stored fields of an object, or null if it does not exist. `isPartial` says that it has more.
 * @param {Source} source
 * @param {string} id
 */
async function readStored({ name, signal }, id) {
  const names = ["classes", name, "objects", id];
  const { items, next, tag } = await readFields(names, { limit: READ_FIELDS_MAX }, signal);
  if (!tag) return null;
  /** @type {{ key: string, value: unknown }[]} */
  const stored = items;
  const fields = Object.fromEntries(stored.map(({ key, value }) => [key, value]));
  return { id, version: versionOf(tag), fields, isPartial: next !== null };
}
