// The first page: stopped work, failing methods, and the calls of the busiest classes.

import { alerts } from "./alerts.js";
import { ApiError, get, path } from "./api.js";
import { badge, button, count, facts, h, link, table } from "./dom.js";
import { plots } from "./plots.js";
import { statusView } from "./status-view.js";
import { minuteText } from "./times.js";
import { readWork } from "./work-requests.js";
import { workHref } from "./work.js";

const REFRESH_MS = 5000;
/** Each class with plots costs a request, so the page begins with this number of them. */
const PLOTTED_CLASSES = 8;
/** The same for the rows of stopped work that show one of their items. */
const EXAMPLES_MAX = 10;
/** The classes that the page names for a key that may not read all. */
const NAMES_MAX = 10;
/** The kinds of stopped work: their member in the API, their name, and their filter. */
const STOPPED = [
  ["paused_workflows", "paused workflow", { kind: "workflow", state: "paused" }],
  ["paused_locks", "paused lock", { kind: "lock", state: "paused" }],
  ["dead_letters", "dead letter", { state: "dead-letter" }],
];

export async function overview({ signal }) {
  let plotted = PLOTTED_CLASSES;
  const more = button("Show more classes", () => {
    plotted += PLOTTED_CLASSES;
    return view.read();
  });

  const view = await statusView(signal, REFRESH_MS, async () => {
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
    const stopped = await stoppedWork(activity.items, signal);

    more.hidden = called.length <= plotted;
    return describe(activity, cluster, stopped, classes);
  });
  const heading = h("div", { class: "row heading" }, h("h1", {}, "Overview"), view.updated);
  return [heading, view.content, more];
}

/**
 * The `value` of a read, or its `error` if the gateway refuses: the user may lack a scope, a class
 * may have been removed, or its hosts may not respond.
 */
const optional = (request) =>
  request.then(
    (value) => ({ value }),
    (error) => {
      if (error instanceof ApiError && error.status !== 401) return { error };
      throw error;
    },
  );

const unread = (subject, error) => `${subject} could not be read: ${error.message}`;

const withStatistics = async ({ class: name }, signal) => ({
  name,
  statistics: await optional(get(path(["classes", name, "statistics"]), signal)),
});

/**
 * A row for each class and kind of stopped work. Its example is read each time, because a retried
 * item can stop for another reason while the number stays the same.
 */
function stoppedWork(classes, signal) {
  const rows = STOPPED.flatMap(([member, noun, filter]) =>
    classes
      .filter((item) => item[member] > 0)
      .map((item) => ({ name: item.class, number: item[member], more: item.more, noun, filter })),
  );
  const withExample = async (row, at) => {
    if (at >= EXAMPLES_MAX) return row;
    const { value, error } = await optional(readWork(row.name, row.filter, 1, signal));
    return { ...row, example: value?.items[0], error };
  };
  return Promise.all(rows.map(withExample));
}

function readableClasses(names) {
  const others = names.length - NAMES_MAX;
  const listed = names.slice(0, NAMES_MAX).join(", ") + (others > 0 ? ` and ${others} more` : "");
  return h("p", { class: "answer" }, `This key can read only these classes: ${listed || "none"}.`);
}

/** The alerts of the cluster, or why they are unknown. */
function clusterState({ value, error }) {
  if (value) return alerts(value);
  return error.status === 403
    ? h("p", { class: "empty" }, "Alerts about hosts and replicas need the scope admin.")
    : h("p", { class: "answer warning" }, unread("The state of hosts and replicas", error));
}

function describe(activity, cluster, stopped, classes) {
  const { items, is_complete: isComplete, readable_classes: readable } = activity;
  if (readable?.length === 0 && !items.length) {
    return h(
      "p",
      { class: "answer warning" },
      "This key can read no class, so it is unknown whether work is stopped or methods fail. ",
      "That needs the scope read for a deployed class.",
    );
  }
  const failing = items
    .flatMap((item) => item.failing_methods.map((method) => ({ name: item.class, ...method })))
    .sort((one, other) => other.last_fault_ms - one.last_fault_ms);
  const isWell = !stopped.length && !failing.length;
  return [
    readable && readableClasses(readable),
    numbers(items, failing, isComplete),
    !isComplete &&
      h(
        "p",
        { class: "answer warning" },
        "Work and calls may be missing here, because some hosts or partitions do not respond.",
      ),
    isComplete &&
      isWell &&
      h(
        "p",
        { class: "answer good" },
        `${readable ? "In these classes, no" : "No"} work is stopped, and no method fails.`,
      ),
    clusterState(cluster),
    stopped.length > 0 && [h("h2", {}, "Stopped work"), stoppedTable(stopped)],
    failing.length > 0 && [h("h2", {}, "Failing methods"), failingTable(failing)],
    h("h2", {}, "Classes ", h("small", {}, "by minute, in the last hour")),
    classes.length > 0
      ? h("ul", { class: "plotted" }, classes.map(classPlots))
      : h(
          "p",
          { class: "empty" },
          isComplete && !readable ? "No method was called" : "No call is known",
          " in the last hour. See all ",
          link("classes", "classes"),
          ".",
        ),
  ];
}

const sum = (values) => values.reduce((total, value) => total + value, 0);

function numbers(classes, failing, isComplete) {
  const total = (member) => sum(classes.map((item) => item[member]));
  const trouble = (number, more) =>
    h(
      "span",
      { class: number > 0 && "bad" },
      number.toLocaleString(),
      (more || !isComplete) && "+",
    );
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
      ["Calls in the last hour", total("calls").toLocaleString(), !isComplete && "+"],
    ]),
  );
}

function stoppedTable(rows) {
  const cells = ({ name, number, more, noun, filter, example, error }) => [
    h("strong", {}, name),
    h("a", { href: workHref(name, filter) }, count(number, noun).replace(" ", more ? "+ " : " ")),
    example && [
      h("code", {}, example.method),
      example.step && [" at ", h("code", {}, example.step)],
    ],
    h("span", { class: "reason" }, error ? unread("The reason", error) : example?.problem?.detail),
  ];
  return table("Stopped work", ["Class", "Work", "For example", "Why"], rows.map(cells));
}

function failingTable(methods) {
  const cells = ({ name, method, calls, faults, last_fault_ms: last }) => [
    h("strong", {}, name),
    link(h("code", {}, method), "classes", name, "failed-calls"),
    `${sum(Object.values(faults)).toLocaleString()} of ${count(calls, "call")}`,
    Object.keys(faults).map((code) => badge(code, "bad")),
    minuteText(last),
  ];
  const columns = ["Class", "Method", "Faults in the last hour", "Errors", "Last"];
  return table("Failing methods", columns, methods.map(cells));
}

const classPlots = ({ name, statistics }) =>
  h(
    "li",
    {},
    h("strong", {}, link(name, "classes", name, "calls")),
    statistics.value
      ? plots(name, statistics.value)
      : h("p", { class: "empty" }, unread("The statistics", statistics.error)),
  );
