// What the functions of a class print, and why their calls fail.

import { follow, get, path } from "./api.js";
import { block, button, count, facts, failure, h, link, time } from "./dom.js";
import { clockText, timeText } from "./times.js";

/** Lines at the beginning. */
const LINES_AT_FIRST = 200;
/** Older lines are removed. Also the most that the gateway returns at once. */
const LINES_MAX = 1000;

export async function logs({ name, signal }) {
  const empty = h("p", { class: "empty", hidden: true }, "No output yet. New lines appear here.");
  const lines = h("ol", { class: "lines", tabindex: 0, "aria-label": "Output" });
  const append = (line) => {
    empty.hidden = true;
    const isAtEnd = lines.scrollHeight - lines.scrollTop - lines.clientHeight < 40;
    lines.append(line);
    if (lines.childElementCount > LINES_MAX) lines.firstElementChild.remove();
    if (isAtEnd) lines.scrollTop = lines.scrollHeight;
  };
  const show = (event, data) => {
    if (event === "open") {
      lines.replaceChildren(); // each stream begins with the newest lines
      empty.hidden = false;
    }
    if (event === "message") append(lineItem(name, data));
    if (event === "gap") append(h("li", { class: "host" }, "Some lines are missing here."));
  };
  const url = path(["classes", name, "logs"], { tail: LINES_AT_FIRST });
  follow(() => url, show, signal).catch((error) => empty.replaceWith(failure(error)));
  return [empty, lines];
}

function lineItem(name, { time_us: us, object, method, stream, line }) {
  const date = new Date(us / 1000);
  return h(
    "li",
    { class: stream },
    h(
      "time",
      { datetime: date.toISOString(), title: timeText(date.getTime()) },
      clockText(date.getTime()),
    ),
    " ",
    h(
      "small",
      {},
      object && [link(object, "classes", name, "objects", object), "."],
      `${method}: `,
    ),
    h("span", {}, line),
  );
}

/** The failed calls among the recent lines of a class, newest first. */
export async function failedCalls({ name, signal, reload }) {
  const { items, missing } = await get(
    path(["classes", name, "logs"], { tail: LINES_MAX }),
    signal,
  );
  const outputs = new Map();
  const calls = [];
  for (const line of items) {
    // A line of the host ends a failed run. The next attempt has the same invocation id, but its
    // own output.
    const run = JSON.stringify([line.host, line.object, line.method, line.invocation]);
    const output = outputs.get(run) ?? [];
    if (line.stream === "host") calls.unshift(failedCall(name, line, output));
    outputs.set(run, line.stream === "host" ? [] : [...output, line.line]);
  }
  return [
    h("div", { class: "row" }, button("Refresh", reload)),
    missing.length > 0 &&
      h(
        "p",
        { class: "answer warning" },
        `The calls on ${count(missing.length, "host")} are missing: no response.`,
      ),
    calls.length > 0
      ? h("ul", { class: "cards" }, calls)
      : h("p", { class: "empty" }, "The recent output of this class has no failed call."),
  ];
}

function failedCall(
  name,
  { time_us: us, object, method, invocation, trace_id: trace, line, backtrace },
  output,
) {
  return h(
    "li",
    {},
    h(
      "details",
      { class: "failed-call" },
      h(
        "summary",
        {},
        h("strong", {}, line),
        " ",
        h("small", {}, object ? `${object}.${method}` : method, ", ", time(us / 1000)),
      ),
      backtrace && block(backtrace),
      facts([
        object && ["Object", link(object, "classes", name, "objects", object)],
        ["Method", method],
        ["Invocation", h("code", {}, invocation)],
        trace && ["Trace", h("code", {}, trace)],
      ]),
      output.length > 0 && [h("h2", {}, "Output"), block(output.join("\n"))],
    ),
  );
}
