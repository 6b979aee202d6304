import { host } from "./host.js";
import { parse, toText } from "./json.js";

export function find(className, { where = [], order = "", fields = [], limit = 100, after } = {}) {
  const page = host("objects").find(className, { conditions: where, order, fields, after }, limit);
  const items = page.items.map((found) => ({
    id: found.id,
    version: Number(found.version),
    fields: Object.fromEntries(found.fields.map(([key, value]) => [key, parse(toText(value))])),
  }));
  return { items, next: page.next };
}
