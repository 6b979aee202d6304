// Calls, errors and durations of a class's methods in the last hour.

import { get, path } from "./api.js";
import { badge, count, h, refresh, table, update } from "./dom.js";

const REFRESH_MS = 10_000;
const HOUR_MS = 3_600_000;
const SVG = "http://www.w3.org/2000/svg";
/** Size of a chart in its own units. */
const [BAR_WIDTH, CHART_HEIGHT] = [10, 32];

export async function statistics({ name, signal }) {
  const content = h("div");
  const read = async () =>
    update(content, describe(await get(path(["classes", name, "statistics"]), signal)));
  await read();
  return [refresh(signal, REFRESH_MS, read), content];
}

function describe({ items, missing, interval_ms: interval }) {
  const shown = (method) => (method === "_other" ? "other methods" : method);
  const row = ({ method, calls, failed, errors, p50_us: half, p99_us: most, intervals }) => [
    h("code", {}, shown(method)),
    calls.toLocaleString(),
    failed
      ? Object.entries(errors).map(([code, number]) =>
          badge(`${code}: ${number.toLocaleString()}`, "bad"),
        )
      : "none",
    duration(half),
    duration(most),
    chart(shown(method), intervals, interval),
  ];
  return [
    missing.length > 0 &&
      h(
        "p",
        { class: "answer warning" },
        `The calls on ${missing.join(", ")} are missing: no response.`,
      ),
    items.length
      ? table(
          "Calls of the last hour",
          ["Method", "Calls", "Errors", "50 % within", "99 % within", "Last hour"],
          items.map(row),
        )
      : h("p", { class: "empty" }, "No method was called in the last hour."),
  ];
}

/** Microseconds as text; null stands for more than the histograms measure. */
const duration = (us) =>
  us === null ? "over 10 s" : us < 1e6 ? `${us / 1000} ms` : `${us / 1e6} s`;

/** A bar for each interval, as high as its number of calls, with the failed ones at the bottom. */
function chart(method, intervals, interval) {
  const bars = Math.round(HOUR_MS / interval);
  const first = (Math.floor(Date.now() / interval) - bars + 1) * interval;
  const highest = Math.max(...intervals.map(({ calls }) => calls));
  const bar = (start, number, kind) => {
    const height = Math.max(1, (number / highest) * CHART_HEIGHT);
    const x = ((start - first) / interval) * BAR_WIDTH;
    return svg("rect", { class: kind, x, y: CHART_HEIGHT - height, width: BAR_WIDTH - 1, height });
  };
  const group = ({ start_ms: start, calls, failed }) => {
    const time = new Date(start).toLocaleTimeString(undefined, { timeStyle: "short" });
    const title = svg("title", {}, `${time}: ${count(calls, "call")}, ${failed} failed`);
    return svg(
      "g",
      {},
      title,
      bar(start, calls, "calls"),
      ...(failed ? [bar(start, failed, "failed")] : []),
    );
  };
  const viewBox = `0 0 ${bars * BAR_WIDTH} ${CHART_HEIGHT}`;
  return svg(
    "svg",
    { class: "chart", role: "img", "aria-label": `Calls of ${method}`, viewBox },
    ...intervals.map(group),
  );
}

function svg(tag, attributes, ...children) {
  const element = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}
