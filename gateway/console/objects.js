// The objects of a class.

import { get, path } from "./api.js";
import { h, href, link, notify, pages, sequential } from "./dom.js";
import { indexSearch } from "./search.js";

/** A search by id, and one by each index of the class. */
export async function objects({ name, signal }) {
  const [{ indexes }, byId] = await Promise.all([
    get(path(["classes", name]), signal),
    idSearch({ name, signal }),
  ]);
  if (!indexes.length) return byId;
  const search = h("div", {}, byId);
  const show = sequential(async () => {
    const index = indexes.find((one) => one.name === select.value);
    search.replaceChildren(...(index ? await indexSearch({ name, index, signal }) : byId));
  });
  const option = (index) =>
    h("option", { value: index.name }, `${index.name} (${index.fields.join(", ")})`);
  const select = h(
    "select",
    { oninput: () => show().catch(notify) },
    h("option", { value: "" }, "id"),
    indexes.map(option),
  );
  return [h("label", {}, h("span", {}, "Search by"), select), search];
}

async function idSearch({ name, signal }) {
  const prefix = h("input", {
    type: "search",
    autocomplete: "off",
    spellcheck: "false",
    enterkeyhint: "go",
  });
  const results = h("div");
  const show = async () => {
    const searched = prefix.value;
    const load = (cursor) =>
      get(path(["classes", name, "objects"], { prefix: searched, cursor }), signal);
    const row = ({ id, version }) =>
      h("li", {}, h("strong", {}, link(id, "classes", name, "objects", id)), `version ${version}`);
    const empty = searched
      ? "No object has this beginning."
      : "The class has no objects. A call that writes creates one.";
    const found = await pages(load, row, { empty });
    if (prefix.value === searched) results.replaceChildren(...found);
  };
  prefix.addEventListener("input", () => show().catch(notify));
  const open = (event) => {
    event.preventDefault();
    if (prefix.value) location.hash = href("classes", name, "objects", prefix.value);
  };
  await show();
  const label = h(
    "span",
    {},
    "Beginning of the id ",
    h("small", {}, "Enter opens the object with this id"),
  );
  return [h("form", { onsubmit: open }, h("label", {}, label, prefix)), results];
}
