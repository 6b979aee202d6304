// The page of a workflow that runs, is paused or has ended, with the timeline of its steps.

import { get, path } from "./api.js";
import { badge, count, h, link, refresh, sequential, time, update } from "./dom.js";
import { configurationLink, lastError, provenance, status, tone, verbs } from "./work-item.js";
import { fingerprint, permittedVerbs } from "./work-requests.js";

/** Most steps cause no event, so the page of a workflow reads it this often. */
const REFRESH_MS = 1000;
const UNITS = [
  [86_400_000, "d"],
  [3_600_000, "h"],
  [60_000, "min"],
  [1000, "s"],
];

/** A duration in the largest unit that gives at least 2. */
function duration(ms) {
  const [length, unit] = UNITS.find(([least]) => ms >= 2 * least) ?? [1, "ms"];
  return `${Math.max(Math.round(ms / length), 0)} ${unit}`;
}

export async function workflowPage({ name, id, workflow, signal }) {
  const url = path(["classes", name, "work", workflow], { object: id, kind: "workflow" });
  const summary = h("div", { id: "workflow" });
  const actions = h("div", { class: "row" });
  const steps = h("div");
  let offered;

  const show = (found) => {
    const item = permitted(found);
    update(
      summary,
      h("div", { class: "row" }, status(item)),
      provenance(item),
      lastError(item),
      remedies(name, item),
    );
    update(steps, timeline(item));
    // New buttons would take the focus.
    const current = JSON.stringify([item.verbs, item.cancelled, fingerprint(item)]);
    if (current !== offered) actions.replaceChildren(...verbs(name, item, read).filter(Boolean));
    offered = current;
  };
  const showRemoval = (error) => {
    if (error.status !== 404) throw error;
    actions.hidden = true;
    const text = "This workflow is no longer stored. The steps below were read before.";
    update(summary, h("p", { class: "answer", role: "status" }, text));
  };
  const read = sequential(() => actions.hidden || get(url, signal).then(show, showRemoval));

  const [first, permitted] = await Promise.all([get(url, signal), permittedVerbs(name, signal)]);
  show(first);
  return [
    h("p", {}, link(name, "classes", name), " / ", link("Work", "classes", name, "work")),
    h("h1", {}, link(id, "classes", name, "objects", id), `.${first.method}`),
    summary,
    actions,
    refresh(signal, REFRESH_MS, read),
    steps,
  ];
}

/** For a paused workflow, links to the configuration of its class and of the one that it calls. */
function remedies(name, { state, step, steps }) {
  if (state !== "paused") return null;
  const failing = steps.find((it) => it.name === step && it.kind !== "signal");
  // A target is `CLASS/OBJECT.METHOD` or `CLASS.FUNCTION`.
  const classes = new Set([name, failing?.target?.split(/[/.]/)[0] ?? name]);
  return h(
    "div",
    { class: "row" },
    [...classes].map((it) => configurationLink(it, name)),
  );
}

/** A step as it is shown. The one at which the workflow retries or is paused has that state. */
function shownStep(workflow, step) {
  const isFailing = step.name === workflow.step && step.ended_at_ms === null && step.problem;
  return isFailing ? { ...step, state: workflow.state } : step;
}

function timeline(workflow) {
  const { since_ms: start, ended_at_ms: end, now_ms: present, signals } = workflow;
  const steps = workflow.steps.map((step) => shownStep(workflow, step));
  const now = end ?? present;
  const percent = (ms) => (100 * (ms - start)) / Math.max(now - start, 1);
  const item = ({
    name,
    kind,
    target,
    state,
    outcome,
    attempts,
    problem,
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
          (attempts > 1 || problem) && h("small", {}, count(attempts, "attempt")),
        ),
        outcome && h("code", {}, outcome),
        problem && h("small", {}, `last error: ${problem.detail}`),
        end === null &&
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
    h("h2", {}, "Steps ", h("small", {}, `in ${duration(now - start)}`)),
    steps.length
      ? h("ol", { class: "timeline panel" }, steps.map(item))
      : h("p", { class: "empty" }, "No step is committed yet."),
    signals.length > 0 && [
      h("h2", {}, "Signals ", h("small", {}, "that no step has taken")),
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
