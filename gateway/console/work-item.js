// One item of work: its state, its last error, its next attempt, and the verbs that apply to it.

import { ApiError } from "./api.js";
import {
  badge,
  button,
  confirmed,
  count,
  h,
  href,
  json,
  link,
  notify,
  problem,
  time,
} from "./dom.js";
import { changeAll, changeItem, isStopped, namedItems } from "./work-requests.js";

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

/** A link to the configuration of the class `configured`, with the stopped work of `name`. */
export function configurationLink(configured, name) {
  const query = configured === name ? "" : `?${new URLSearchParams({ work: name })}`;
  const address = href("classes", configured, "configuration") + query;
  return h("a", { href: address }, `Configuration of ${configured}`);
}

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
      isStopped(item) && configurationLink(item.receiver?.class ?? name, name),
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

/** A failed read after a change must not hide the outcome. The next read shows that failure. */
const reread = (changed) => () => changed().catch(() => {});

/** The buttons of the verbs that the gateway offers for an item. */
export function verbs(name, item, changed) {
  const { id, kind } = item;
  const verb = (label, action, question, options) => {
    const run = async () => {
      const title = `${label} the ${kind}`;
      if (question && !(await confirmed(`${title} ${id}? ${question}`, title))) return;
      const isChanged = await changeItem(name, item, action, options).finally(reread(changed));
      if (!isChanged) throw new Error(`The ${kind} ${id} has left the state that was shown.`);
      notify(`${label}: accepted for the ${kind} ${id}.`);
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
 * the page that the user sees.
 */
export function bulkVerbs(name, changed) {
  let shown;
  const verb = (label, action, subject, done) => {
    const run = async () => {
      const { filter, page } = shown;
      const named = namedItems(page, action);
      const question = named
        ? `${label} ${subject} in this list (${count(named.length, "item")})?`
        : `${label} ${subject} that match the filter, also those that are not shown?`;
      if (!(await confirmed(question, label))) return;
      const number = await changeAll(name, filter, named, action).finally(reread(changed));
      notify(`${count(number, "item")} ${done}.`);
    };
    return button(label, run, { value: action, hidden: true });
  };
  const buttons = [
    verb("Retry all", "retry", "paused, retrying and dead items", "will be retried"),
    verb("Purge all", "purge", "dead letters and ended workflows", "purged"),
  ];
  const show = (filter, page) => {
    shown = { filter, page };
    for (const element of buttons) {
      const items = namedItems(page, element.value) ?? page.items;
      element.hidden = !items.some((item) => item.verbs.includes(element.value));
    }
  };
  return { buttons, show };
}
