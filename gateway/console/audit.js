// Which operations have changed the cluster.

import { get, path } from "./api.js";
import { badge, failure, h, pages, sequential, time } from "./dom.js";

export async function audit({ signal }) {
  const text = (label) => {
    const input = h("input", { type: "search", autocomplete: "off", spellcheck: "false" });
    return { input, element: h("label", {}, h("span", {}, label), input) };
  };
  const [name, caller] = [text("Class"), text("Client")];
  const results = h("div");
  const show = sequential(async () => {
    const filter = { class: name.input.value.trim(), caller: caller.input.value.trim() };
    const load = (cursor) => get(path(["audit"], { order: "newest", ...filter, cursor }), signal);
    results.replaceChildren(
      ...(await pages(load, row, { empty: "No such operation has changed the cluster." })),
    );
  });
  const search = (event) => {
    event.preventDefault();
    show().catch((error) => results.replaceChildren(failure(error)));
  };
  await show();
  const form = h(
    "form",
    { class: "row", onsubmit: search },
    name.element,
    caller.element,
    h("button", {}, "Search"),
  );
  return [h("h1", {}, "Audit log"), form, results];
}

function row({
  at_ms: at,
  caller,
  address,
  operation,
  class: name,
  object,
  key,
  host,
  version,
  details,
}) {
  const subject = object ? `${name}/${object}` : (name ?? key ?? host);
  const more = Object.entries({ version, ...details }).filter(([, value]) => value !== undefined);
  return h(
    "li",
    {},
    time(at),
    h("strong", {}, `${operation} ${subject ?? ""}`),
    more.map(([detail, value]) =>
      badge(`${detail}: ${typeof value === "string" ? value : JSON.stringify(value)}`),
    ),
    h(
      "span",
      {},
      [caller && `by ${caller}`, address && `from ${address}`].filter(Boolean).join(" "),
    ),
  );
}
