// One item of work: its state, its last error, its next attempt, and the verbs that apply to it.

import { ApiError, path, send } from "./api.js";
import { badge, button, confirmed, count, h, json, link, notify, problem, time } from "./dom.js";

/** The colours of the states of work and of steps. All others are failures. */
const TONES = {
  pending: "",
  running: "good",
  done: "good",
  waiting: "active",
  retrying: "warning",
  cancelled: "warning",
  timeout: "warning",
};
/** What a cancellation does to each kind. */
const CANCELLATIONS = {
  workflow: "Its calls and tasks continue, and its next sleep or signal fails.",
  task: "It is stopped, and its reply is a failure.",
  call: "It fails and takes no effect.",
  timer: "Its message is not sent.",
};

export const tone = (state) => TONES[state] ?? "bad";

const objectLink = (text, name, object) => link(text, "classes", name, "objects", object);

/** A class or an object that sends or receives. */
const party = ({ class: name, object }) =>
  object ? objectLink(`${name}/${object}`, name, object) : name;

/** An item of the class `name` in a list. `changed` runs after one of its verbs. */
export function workItem(name, item, changed) {
  const { id, kind, object, method, payload, effects } = item;
  const owner = item.receiver ? party(item.receiver) : object && objectLink(object, name, object);
  const hasTimeline = kind === "workflow" && item.state !== "dead-letter";
  return h(
    "li",
    { "data-kind": kind },
    h(
      "div",
      { class: "row" },
      h("strong", {}, owner, owner && method && ".", method),
      status(item),
    ),
    provenance(item),
    kind === "lock" &&
      h(
        "p",
        {},
        "This call has effects on others, so no other call can change the object until it ends.",
      ),
    lastError(item),
    payload !== null && h("details", {}, h("summary", {}, "Arguments"), json(payload)),
    effects && h("details", {}, h("summary", {}, "Effects"), json(effects)),
    h(
      "div",
      { class: "row" },
      hasTimeline && link("Timeline", "classes", name, "objects", object, "workflows", id),
      verbs(name, item, changed),
    ),
  );
}

/** What an item is, and what it waits for. */
export const status = ({
  kind,
  state,
  cancelled,
  cancelled_too_late: isTooLate,
  step,
  attempts,
  due_at_ms: due,
  ended_at_ms: ended,
}) => [
  badge(kind),
  badge(state, tone(state)),
  cancelled && ended === null && badge("cancelling", "warning"),
  isTooLate && badge("cancelled too late", "warning"),
  step && h("span", {}, "at ", h("code", {}, step)),
  attempts > 0 && h("span", {}, count(attempts, "attempt")),
  due !== null && h("span", {}, state === "retrying" ? "next attempt " : "due ", time(due)),
];

/** The id of an item, where it has come from, and its times. */
export function provenance(item) {
  const origin = item.sender ? party(item.sender) : item.caller;
  const moment = (label, ms) => ms !== null && h("span", {}, `${label} `, time(ms));
  return h(
    "small",
    { class: "row" },
    h("code", {}, item.id),
    origin && h("span", {}, "from ", origin),
    item.version !== null && h("span", {}, `version ${item.version}`),
    moment("since", item.since_ms),
    moment("ended", item.ended_at_ms),
    moment("kept until", item.expires_at_ms),
  );
}

/** The last error of an item, if it has one. */
export const lastError = (item) =>
  item.problem && h("div", { class: "answer bad" }, problem(new ApiError(null, item.problem)));

/** The buttons of the verbs that the gateway offers for an item. */
export function verbs(name, item, changed) {
  const { id, kind, object } = item;
  const verb = (label, action, question, options) => {
    const run = async () => {
      const title = `${label} the ${kind}`;
      if (question && !(await confirmed(`${title} ${id}? ${question}`, title))) return;
      const query = { object, kind, ...options };
      const url =
        action === "cancel"
          ? path(["classes", name, "work", id, action], query)
          : path(["classes", name, "work", action], { ...query, id });
      await send("POST", url);
      notify(`${label}: accepted for the ${kind} ${id}.`);
      await changed();
    };
    const isFinal = action === "purge" || options?.force;
    return (
      item.verbs.includes(action) &&
      button(label, run, { class: isFinal && "danger", "aria-label": `${label} ${id}` })
    );
  };

  if (kind === "lock") {
    return [
      verb("Retry", "retry"),
      verb("Retry with the newest code", "retry", null, { latest: true }),
      verb("Release", "cancel", "Its call fails, and what it did in other objects remains.", {
        force: true,
      }),
    ];
  }
  const uncompensated = "Its code does not run again, so its finished steps are not compensated.";
  return [
    verb("Retry", "retry", item.effects && "It has had effects, which this repeats."),
    !item.cancelled && verb("Cancel", "cancel", CANCELLATIONS[kind]),
    kind === "workflow" && verb("Terminate", "cancel", uncompensated, { force: true }),
    verb("Purge", "purge", "It is deleted for good."),
  ];
}

/**
 * The buttons that retry or purge all work that matches a filter. `show` gives them the filter and
 * the items that the user sees.
 */
export function bulkVerbs(name, changed) {
  let filter;
  const verb = (label, action, subject, done) => {
    const run = async () => {
      const url = path(["classes", name, "work", action], filter);
      if (!(await confirmed(`${label} ${subject} that match the filter?`, label))) return;
      const answer = await (await send("POST", url)).json();
      notify(`${count(answer.count, "item")} ${done}.`);
      await changed();
    };
    return button(label, run, { value: action, hidden: true });
  };
  const buttons = [
    verb("Retry all", "retry", "paused, retrying and dead items", "will be retried"),
    verb("Purge all", "purge", "dead letters and ended workflows", "purged"),
  ];
  const show = (shownFilter, items) => {
    filter = shownFilter;
    for (const element of buttons) {
      element.hidden = !items.some((item) => item.verbs.includes(element.value));
    }
  };
  return { buttons, show };
}
