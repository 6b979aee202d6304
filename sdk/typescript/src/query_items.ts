// Converts the objects in the result of a query to values with their declared types.
import { ValueError } from "./errors.js";
import { unreadable } from "./field_text.js";
import { fromBase64, parse, stringify, toText, type JsonObject, type Members } from "./json.js";
import { cursorBytes, type QueriedClass } from "./query_request.js";
import type { Found, Page } from "./query_types.js";
import type { StateModel } from "./state.js";
import { own } from "./values.js";

/** The requested fields of a class. */
export type Selection = QueriedClass & { keys: string[] };
/** The selection for each member of `include`. */
export type Joins = [path: string, selection: Selection][];

/** An item in the result of a query. `bytes` has the values that are not exactly JSON. */
type FoundJson = {
  id: string;
  version: number;
  fields?: JsonObject;
  bytes?: Record<string, string>;
  included?: Record<string, FoundJson | FoundJson[] | null>;
};
type PageJson = { items: FoundJson[]; next: string | null };

/** Converts the JSON text of a result. Its items have `included` only if there are `joins`. */
export function pageOf(text: string, selection: Selection, joins: Joins | undefined): Page {
  const page: PageJson = JSON.parse(text);
  // `JSON.parse` is fast, but rounds long integers. Few pages need the exact parser.
  let exactPage: PageJson | undefined;
  const items = page.items.map((item, index) => {
    const exact = () => (exactPage ??= parse(text) as PageJson).items[index];
    const found = foundOf(selection, item, exact);
    return joins ? Object.assign(found, { included: includedOf(joins, item, exact) }) : found;
  });
  return { items, next: page.next ? cursorBytes(page.next) : undefined };
}

/** `exact` returns `item` as the exact parser reads it. */
function includedOf(joins: Joins, item: FoundJson, exact: () => FoundJson): Members {
  const members = joins.map(([path, selection]) => {
    const other = own(item.included, path);
    const exactOther = () => exact().included![path];
    if (!other) return [path, null];
    if (!Array.isArray(other)) {
      return [path, foundOf(selection, other, () => exactOther() as FoundJson)];
    }
    const exactAt = (index: number) => () => (exactOther() as FoundJson[])[index];
    return [path, other.map((one, index) => foundOf(selection, one, exactAt(index)))];
  });
  return Object.fromEntries(members);
}

function foundOf(
  { name, model, keys }: Selection,
  { id, version, fields = {}, bytes }: FoundJson,
  exact: () => FoundJson,
): Found {
  const fromText = (key: string, text: string) => {
    try {
      // A member that was added after a value was stored comes from the initial value.
      return model.typeOf(key).parse(text, () => initialValue(model, key));
    } catch (error) {
      throw unreadable(`${key} of ${name}/${id}`, text, error);
    }
  };

  const values: Members = {};
  for (let index = 0; index < keys.length; index++) {
    const key = keys[index];
    if (Object.hasOwn(fields, key)) {
      try {
        values[key] = model.typeOf(key).fromCommonJson(fields[key]);
      } catch {
        values[key] = fromText(key, stringify(exact().fields![key]));
      }
    } else if (bytes && Object.hasOwn(bytes, key)) {
      values[key] = fromText(key, toText(fromBase64(bytes[key])));
    } else if (model.valueNames.includes(key)) {
      const value = undeclaredDefault(name, id, model, key);
      if (value !== undefined) values[key] = value;
    }
  }
  return { id, version, fields: values };
}

const initialValue = (model: StateModel, key: string) => own(new model.Class() as Members, key);

/**
 * The value of a field that the host has neither filled in nor had computed: the property has no
 * initial value, or only a canary declares it. Throws if only the object can compute the value.
 */
function undeclaredDefault(name: string, id: string, model: StateModel, key: string): unknown {
  const value = initialValue(model, key);
  if (value !== undefined && model.schema.computed?.includes(key)) {
    throw new ValueError(
      `${name}/${id} has not stored ${key} yet, whose initial value only the object can ` +
        `compute; run \`oprc class upgrade ${name}\``,
    );
  }
  return value;
}
