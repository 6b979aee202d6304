// Which operations have changed the cluster.

import { get, path } from "./api.js";
import { badge, h, notify, pages, time } from "./dom.js";

export async function audit({ signal }) {
  const text = (label) => {
    const input = h("input", { type: "search", autocomplete: "off", spellcheck: "false" });
    return { input, element: h("label", {}, h("span", {}, label), input) };
  };
  const [name, caller] = [text("Class"), text("Client")];
  const results = h("div");
  const show = async () => {
    const query = { order: "newest", class: name.input.value, caller: caller.input.value };
    const load = (cursor) => get(path(["audit"], { ...query, cursor }), signal);
    results.replaceChildren(
      ...(await pages(load, row, { empty: "No such operation has changed the cluster." })),
    );
  };
  const search = (event) => {
    event.preventDefault();
    show().catch(notify);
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
