// The list of classes, and the page of one class.

import { ApiError, get, key, path } from "./api.js";
import { configuration } from "./configuration.js";
import { deployForm } from "./deploy.js";
import { badge, facts, failure, h, link, pages, time } from "./dom.js";
import { entryPoints } from "./exposure.js";
import { indexes } from "./indexes.js";
import { failedCalls, logs } from "./logs.js";
import { methodForms } from "./methods.js";
import { objects } from "./objects.js";
import { statistics } from "./statistics.js";
import { digest, versions } from "./versions.js";
import { classWork } from "./work.js";

export async function classes({ signal }) {
  const load = (cursor) => get(path(["classes"], { cursor }), signal);
  const row = ({ class: name, version, deployed_at_ms: deployed, canary }) =>
    h(
      "li",
      {},
      h("strong", {}, link(name, "classes", name)),
      h("span", {}, `version ${version}`, canaryBadge(canary)),
      time(deployed),
    );
  // The gateway lists only the classes for which the key has a scope.
  const empty = key.get()
    ? "No class that this key can see is deployed."
    : "No class is deployed yet.";
  const found = await pages(load, row, { empty });
  return [h("h1", {}, "Classes"), found, h("h2", {}, "Deploy a class"), deployForm({ signal })];
}

const canaryBadge = (canary) =>
  canary && [
    " ",
    badge(`canary: version ${canary.version} for ${canary.share} % of the objects`, "warning"),
  ];

/** The parts of a class's page: the last segment of the address, the label, and the content. */
const PARTS = [
  [undefined, "Methods", methods],
  ["objects", "Objects", objects],
  ["work", "Work", classWork],
  ["indexes", "Indexes", indexes],
  ["calls", "Statistics", statistics],
  ["logs", "Output", logs],
  ["failed-calls", "Failed calls", failedCalls],
  ["versions", "Versions", versions],
  ["configuration", "Configuration", configuration],
  ["settings", "Settings", settings],
];

/** The page of a class. `part` is one of `PARTS`. */
export async function classPage({ name, part, ...page }) {
  const current = PARTS.find(([segment]) => segment === part);
  if (!current) throw new Error("The console has no such page.");
  const tabs = PARTS.map(([segment, label]) => {
    const tab = link(label, "classes", name, ...(segment ? [segment] : []));
    if (segment === part) tab.setAttribute("aria-current", "page");
    return tab;
  });
  // The tabs stay if a scope is missing, because the key may have those of other parts.
  const content = await current[2]({ name, ...page }).catch((error) => {
    if (error instanceof ApiError && error.status === 403) return failure(error);
    throw error;
  });
  return [
    h("h1", {}, name),
    h("nav", { class: "tabs", "aria-label": `Class ${name}` }, tabs),
    content,
  ];
}

const describe = (name, signal) => get(path(["classes", name]), signal);

async function methods({ name, signal }) {
  const document = await describe(name, signal);
  const id = h("input", { autocomplete: "off", spellcheck: "false", placeholder: "such as alice" });
  const shown = h("p", {});
  const called = (object) =>
    shown.replaceChildren(
      ...(object ? ["Show ", link(object, "classes", name, "objects", object)] : []),
    );
  return [
    h("p", {}, `Version ${document.version}`, canaryBadge(document.canary)),
    ...(document.doc ? [h("p", { class: "doc" }, document.doc)] : []),
    ...entryPoints(document),
    h(
      "label",
      {},
      h("span", {}, "Object id ", h("small", {}, "empty to call a method as a function")),
      id,
    ),
    shown,
    methodForms(document, () => id.value.trim(), called),
  ];
}

async function settings({ name, signal }) {
  const document = await describe(name, signal);
  const { limits, reach } = document;
  if (!limits) return h("p", {}, "The scope call does not show the settings of a class.");
  const listed = (items, otherwise) =>
    items?.length ? items.join(", ") : items ? "none" : otherwise;
  const panel = (entries) => h("div", { class: "panel" }, facts(entries));
  return [
    panel([
      ["Grid", document.grid],
      document.grid_selector && ["On hosts with", document.grid_selector.join(", ")],
      ["Component", digest(document.digest)],
      ["Deployed", time(document.deployed_at_ms)],
      ["Serves HTTP", document.serves_http ? "yes" : "no"],
      ["Public HTTP paths", listed(document.public_paths, "none")],
      ["MCP tools", listed(document.mcp?.tools, "none")],
      ["May send HTTP requests to", listed(document.http_origins)],
      ["May open sockets to", listed(document.tcp_addresses)],
      ["May use the classes", listed(reach?.callable ?? document.allowed_classes, "all")],
      ["May be used by", listed(document.allowed_callers, "all classes")],
      ...document.schedules.map((schedule) => [
        `Schedule ${schedule.name}`,
        `${schedule.cron} (${schedule.timezone})`,
      ]),
    ]),
    h("h2", {}, "Limits"),
    panel(
      Object.entries(limits).map(([limit, value]) => [
        h("code", {}, limit),
        value === 0 ? "none" : value.toLocaleString(),
      ]),
    ),
  ];
}
