// Unfinished tasks and workflows, and the timeline of a workflow.

import { get, path, send } from "./api.js";
import { badge, button, confirmed, h, link, notify, pages, refresh, time, update } from "./dom.js";

/** Most steps cause no event, so the page of a workflow reads it this often. */
const REFRESH_MS = 1000;
/** The colours of the states of jobs and steps. All others are failures. */
const TONES = {
  pending: "",
  running: "good",
  done: "good",
  waiting: "active",
  retrying: "warning",
  cancelled: "warning",
  timeout: "warning",
};
const UNITS = [
  [86_400_000, "d"],
  [3_600_000, "h"],
  [60_000, "min"],
  [1000, "s"],
];

const tone = (state) => TONES[state] ?? "bad";
const states = (job) => [
  badge(job.state, tone(job.state)),
  job.cancelled && badge("cancelled", "warning"),
];

/** A duration in the largest unit that gives at least 2. */
function duration(ms) {
  const [length, unit] = UNITS.find(([least]) => ms >= 2 * least) ?? [1, "ms"];
  return `${Math.max(Math.round(ms / length), 0)} ${unit}`;
}

/** The part of a class's page that lists its jobs. `kind` is `task` or `workflow`. */
export const jobs =
  (kind) =>
  async ({ name, signal, reload }) => {
    const load = (cursor) => get(path(["classes", name, `${kind}s`], { cursor }), signal);
    const row = (job) =>
      jobItem(name, kind, job, reload, [
        link(job.object, "classes", name, "objects", job.object),
        ".",
      ]);
    return [
      await pages(load, row, { empty: `No ${kind} of this class is unfinished.` }),
      button("Refresh", reload),
    ];
  };

/**
 * A job of the class `name` in a list. `changed` runs after it was cancelled. `owner` precedes the
 * method.
 */
export function jobItem(name, kind, job, changed, owner) {
  const names = ["classes", name, "objects", job.object, `${kind}s`, job.id];
  return h(
    "li",
    {},
    h("strong", {}, owner, job.method),
    states(job),
    job.step && h("span", {}, "at ", h("code", {}, job.step)),
    job.attempts > 1 && h("span", {}, `attempt ${job.attempts}`),
    time(job.started_at_ms),
    h("code", {}, job.id),
    job.failure && h("small", {}, job.failure),
    h(
      "div",
      { class: "row" },
      kind === "workflow" && link("Timeline", ...names),
      canCancel(job) &&
        button("Cancel", () => cancel(kind, names, changed), { "aria-label": `Cancel ${job.id}` }),
    ),
  );
}

const canCancel = (job) => !job.cancelled && !job.dead_letter;

async function cancel(kind, names, changed, force) {
  const action = `${force ? "Terminate" : "Cancel"} the ${kind}`;
  const effects = {
    task: "It is stopped, and its reply is a failure.",
    workflow: "It runs on while it compensates.",
  };
  const effect = force
    ? "Its code does not run again, so its finished steps are not compensated."
    : effects[kind];
  if (!(await confirmed(`${action} ${names.at(-1)}? ${effect}`, action))) return;
  await send("POST", path([...names, "cancel"], { force }));
  notify(`The ${kind} is ${force ? "terminated" : "cancelled"}.`);
  await changed();
}

/**
 * The page of a workflow. Its steps are deleted when it ends; then the page keeps those that it has
 * read.
 */
export async function workflowPage({ name, id, workflow, signal }) {
  const names = ["classes", name, "objects", id, "workflows", workflow];
  const [summary, steps] = [h("div"), h("div")];
  const show = (document) => {
    update(summary, progress(name, document));
    update(steps, timeline(document));
    actions.firstChild.hidden = !canCancel(document.workflow);
  };
  const read = async () =>
    actions.hidden ||
    get(path(names), signal).then(show, (error) => {
      if (error.status !== 404) throw error;
      actions.hidden = true;
      update(
        summary,
        h(
          "p",
          { class: "answer", role: "status" },
          "This workflow has ended. The steps below are from before its end.",
        ),
      );
    });
  const actions = h(
    "div",
    { class: "row" },
    button("Cancel", () => cancel("workflow", names, read)),
    button("Terminate", () => cancel("workflow", names, read, true), { class: "danger" }),
  );
  const first = await get(path(names), signal);
  show(first);
  return [
    h("p", {}, link(name, "classes", name), " / ", link("Workflows", "classes", name, "workflows")),
    h("h1", {}, link(id, "classes", name, "objects", id), `.${first.workflow.method}`),
    summary,
    refresh(signal, REFRESH_MS, read),
    steps,
    actions,
  ];
}

const progress = (name, { workflow: job }) => [
  h(
    "div",
    { class: "row" },
    states(job),
    h("span", {}, "started ", time(job.started_at_ms)),
    h("code", {}, job.id),
  ),
  job.failure &&
    h(
      "div",
      { class: "answer bad" },
      h("p", {}, h("strong", {}, "Its last turn has failed: "), job.failure),
      job.due_at_ms && h("p", {}, "Next attempt: ", time(job.due_at_ms)),
      job.dead_letter &&
        h(
          "p",
          {},
          "It continues if you retry its ",
          link("dead letter", "classes", name, "dead-letters"),
          ".",
        ),
    ),
];

function timeline({ workflow: { started_at_ms: start }, steps, signals, now_ms: now }) {
  const percent = (ms) => (100 * (ms - start)) / Math.max(now - start, 1);
  const item = ({
    name,
    kind,
    target,
    state,
    outcome,
    begun_at_ms: begun,
    ended_at_ms: ended,
    due_at_ms: due,
  }) =>
    h(
      "li",
      { class: tone(state) },
      h(
        "div",
        {},
        h(
          "div",
          { class: "row" },
          h("strong", {}, name),
          badge(state, tone(state)),
          h("small", {}, `${kind} ${target ?? ""}`),
        ),
        outcome && h("code", {}, outcome),
        ended === null &&
          due !== null &&
          h("small", {}, kind === "sleep" ? "until " : "times out ", time(due)),
      ),
      h(
        "div",
        {},
        h("small", { class: "row" }, time(begun), duration((ended ?? now) - begun)),
        bar(percent(begun), percent(ended ?? now)),
      ),
    );
  const kept = ({ name, sent_at_ms: sent, payload }) =>
    h("li", {}, h("strong", {}, name), h("code", {}, payload), time(sent));
  return [
    h("h2", {}, "Steps ", h("small", {}, `in the ${duration(now - start)} since its start`)),
    steps.length
      ? h("ol", { class: "timeline panel" }, steps.map(item))
      : h("p", { class: "empty" }, "No step is committed yet."),
    signals.length > 0 && [
      h("h2", {}, "Signals ", h("small", {}, "kept until a step waits for them")),
      h("ul", { class: "list" }, signals.map(kept)),
    ],
  ];
}

/**
 * A part of the workflow's time, in percent. It is an SVG because the console's security policy
 * forbids the attribute `style`.
 */
function bar(from, to) {
  const [svg, line] = ["svg", "line"].map((tag) =>
    document.createElementNS("http://www.w3.org/2000/svg", tag),
  );
  for (const [name, value] of Object.entries({ x1: from, x2: to, y1: 50, y2: 50 })) {
    line.setAttribute(name, `${value}%`);
  }
  svg.ariaHidden = "true";
  svg.append(line);
  return svg;
}
