// Finds the objects of a class by an index.

import { get, path } from "./api.js";
import { count, failure, h, link, pages, sequential } from "./dom.js";

/** The beginning of a condition that names its operator. Other texts are values. */
const OPERATOR = /^([\^@!]=|[<>]=?|=)/;

/** A form with an input for each field of the index, and the objects that it finds. */
export async function indexSearch({ name, index, signal }) {
  const fields = index.fields.map((field) => field.replace(/^-/, ""));
  const inputs = fields.map(() =>
    h("input", { type: "search", autocomplete: "off", spellcheck: "false" }),
  );
  const reversed = h("input", { type: "checkbox" });
  const results = h("div");
  const find = sequential(async () => {
    const where = fields.flatMap((field, at) => condition(field, inputs[at].value));
    const order = index.fields
      .map((field) => (reversed.checked ? opposite(field) : field))
      .join(",");
    try {
      results.replaceChildren(...(await found({ name, fields, where, order, signal })));
    } catch (error) {
      results.replaceChildren(failure(error));
    }
  });
  const submit = (event) => {
    event.preventDefault();
    find();
  };
  await find();
  const hint = h(
    "small",
    {},
    "a value such as open, or a condition such as >=5, ^=Al or @=element",
  );
  const labels = fields.map((field, at) =>
    h("label", {}, h("span", {}, h("code", {}, field), " ", hint.cloneNode(true)), inputs[at]),
  );
  const order = h("label", { class: "check" }, reversed, "Reverse the order");
  return [
    h("form", { onsubmit: submit }, labels, order, h("button", { class: "primary" }, "Find")),
    results,
  ];
}

const condition = (field, text) =>
  text ? [`${field}${OPERATOR.test(text) ? "" : "="}${text}`] : [];

const opposite = (field) => (field.startsWith("-") ? field.slice(1) : `-${field}`);

/** The number of the objects, and a list of them with their values in the index. */
async function found({ name, fields, where, order, signal }) {
  const keys = [...new Set(fields.map((field) => field.split("#")[0]))];
  const load = (cursor) =>
    get(path(["classes", name, "objects"], { where, order, field: keys, cursor }), signal);
  const row = ({ id, version, fields: values }) =>
    h(
      "li",
      {},
      h("strong", {}, link(id, "classes", name, "objects", id)),
      fields.map((field) => h("span", {}, h("small", {}, field), " ", shown(values, field))),
      `version ${version}`,
    );
  const [list, total] = await Promise.all([
    pages(load, row, { empty: "No object meets these conditions." }),
    get(path(["classes", name, "object-count"], { where }), signal),
  ]);
  return [h("p", {}, total.more && "more than ", count(total.count, "object")), ...list];
}

/** The value that the index has for a field, such as `status` or `address#/city`. */
function shown(values, field) {
  const [key, pointer = ""] = field.split(/#(.*)/s);
  const members = pointer
    .split("/")
    .slice(1)
    .map((member) => member.replaceAll("~1", "/").replaceAll("~0", "~"));
  const value = members.reduce((inner, member) => inner?.[member], values[key]);
  if (value === undefined) return "–";
  return typeof value?.$text === "string" ? value.$text : JSON.stringify(value);
}
