// The first page: stopped work, failing methods, and the calls of the busiest classes.

import { alerts } from "./alerts.js";
import { ApiError, get, path } from "./api.js";
import { badge, button, count, facts, h, link, refresh, sequential, table, update } from "./dom.js";
import { minute, plots } from "./plots.js";
import { readWork, workHref } from "./work.js";

const REFRESH_MS = 5000;
/** Each class with plots costs a request, so the page begins with this number of them. */
const PLOTTED_CLASSES = 8;
/** The same for the rows of stopped work that show one of their items. */
const EXAMPLES_MAX = 10;
/** The kinds of stopped work: their member in the API, their name, and their filter. */
const STOPPED = [
  ["paused_workflows", "paused workflow", { kind: "workflow", state: "paused" }],
  ["paused_locks", "paused lock", { kind: "lock", state: "paused" }],
  ["dead_letters", "dead letter", { state: "dead-letter" }],
];

export async function overview({ signal }) {
  const content = h("div");
  const updated = h("p", { class: "state" });
  let plotted = PLOTTED_CLASSES;
  let stopped = [];

  const read = sequential(async () => {
    const [activity, cluster] = await Promise.all([
      get(path(["activity"]), signal),
      optional(get(path(["cluster"]), signal)),
    ]);
    const called = activity.items.filter(({ calls }) => calls > 0);
    const busiest = called.toSorted((one, other) => other.calls - one.calls).slice(0, plotted);
    // By name, because rows that change places are hard to follow.
    const classes = await Promise.all(
      called.filter((item) => busiest.includes(item)).map((item) => withStatistics(item, signal)),
    );
    stopped = await stoppedWork(activity.items, stopped, signal);

    update(content, describe(activity, cluster, stopped, classes));
    more.hidden = called.length <= plotted;
    updated.textContent = `Updated at ${new Date().toLocaleTimeString()}`;
  });
  const more = button("Show more classes", () => {
    plotted += PLOTTED_CLASSES;
    return read();
  });

  await read();
  const heading = h("div", { class: "row heading" }, h("h1", {}, "Overview"), updated);
  return [heading, refresh(signal, REFRESH_MS, read), content, more];
}

/** Null if the gateway refuses: the user may lack a scope, or a class may have been removed. */
const optional = (request) =>
  request.catch((error) => {
    if (error instanceof ApiError && error.status !== 401) return null;
    throw error;
  });

const withStatistics = async ({ class: name }, signal) => ({
  name,
  statistics: await optional(get(path(["classes", name, "statistics"]), signal)),
});

/**
 * A row for each class and kind of stopped work. Its example is read again only if its number
 * differs from that in `earlier`: a listing asks all partitions.
 */
function stoppedWork(classes, earlier, signal) {
  const rows = STOPPED.flatMap(([member, noun, filter]) =>
    classes
      .filter((item) => item[member] > 0)
      .map((item) => ({ name: item.class, number: item[member], more: item.more, noun, filter })),
  );
  const withExample = async (row, at) => {
    const known = earlier.find(
      ({ name, noun, number }) => name === row.name && noun === row.noun && number === row.number,
    );
    if (known?.example || at >= EXAMPLES_MAX) return { ...row, example: known?.example };
    const listing = await optional(readWork(row.name, row.filter, 1, signal));
    return { ...row, example: listing?.items[0] };
  };
  return Promise.all(rows.map(withExample));
}

function describe({ items, is_complete: isComplete }, cluster, stopped, classes) {
  const failing = items
    .flatMap((item) => item.failing_methods.map((method) => ({ name: item.class, ...method })))
    .sort((one, other) => other.last_fault_ms - one.last_fault_ms);
  const isWell = !stopped.length && !failing.length;
  return [
    numbers(items, failing),
    !isComplete &&
      h(
        "p",
        { class: "answer warning" },
        "Work and calls may be missing here, because some hosts or partitions do not respond.",
      ),
    isComplete &&
      isWell &&
      h("p", { class: "answer good" }, "No work is stopped, and no method fails."),
    cluster && alerts(cluster),
    stopped.length > 0 && [h("h2", {}, "Stopped work"), stoppedTable(stopped)],
    failing.length > 0 && [h("h2", {}, "Failing methods"), failingTable(failing)],
    h("h2", {}, "Classes ", h("small", {}, "by minute, in the last hour")),
    classes.length > 0
      ? h("ul", { class: "plotted" }, classes.map(classPlots))
      : h(
          "p",
          { class: "empty" },
          "No method was called in the last hour. See all ",
          link("classes", "classes"),
          ".",
        ),
  ];
}

const sum = (values) => values.reduce((total, value) => total + value, 0);

function numbers(classes, failing) {
  const total = (member) => sum(classes.map((item) => item[member]));
  const trouble = (number, more) =>
    h("span", { class: number > 0 && "bad" }, number.toLocaleString(), more && "+");
  const stopped = (member) =>
    trouble(
      total(member),
      classes.some((item) => item.more && item[member] > 0),
    );
  return h(
    "div",
    { class: "numbers" },
    facts([
      ["Paused workflows", stopped("paused_workflows")],
      total("paused_locks") > 0 && ["Paused locks", stopped("paused_locks")],
      ["Dead letters", stopped("dead_letters")],
      ["Failing methods", trouble(failing.length)],
      ["Calls in the last hour", total("calls").toLocaleString()],
    ]),
  );
}

function stoppedTable(rows) {
  const cells = ({ name, number, more, noun, filter, example }) => [
    h("strong", {}, name),
    h("a", { href: workHref(name, filter) }, count(number, noun).replace(" ", more ? "+ " : " ")),
    example && [
      h("code", {}, example.method),
      example.step && [" at ", h("code", {}, example.step)],
    ],
    h("span", { class: "reason" }, example?.problem?.detail),
  ];
  return table("Stopped work", ["Class", "Work", "For example", "Why"], rows.map(cells));
}

function failingTable(methods) {
  const cells = ({ name, method, calls, faults, last_fault_ms: last }) => [
    h("strong", {}, name),
    link(h("code", {}, method), "classes", name, "failed-calls"),
    `${sum(Object.values(faults)).toLocaleString()} of ${count(calls, "call")}`,
    Object.keys(faults).map((code) => badge(code, "bad")),
    minute(last),
  ];
  const columns = ["Class", "Method", "Faults in the last hour", "Errors", "Last"];
  return table("Failing methods", columns, methods.map(cells));
}

const classPlots = ({ name, statistics }) =>
  h(
    "li",
    {},
    h("strong", {}, link(name, "classes", name, "calls")),
    statistics ? plots(name, statistics) : h("p", { class: "empty" }, "No statistics"),
  );
