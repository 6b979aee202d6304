// Calls, errors and durations of a class's methods in the last hour.

import { get, path } from "./api.js";
import { badge, h, refresh, table, update } from "./dom.js";
import { bars, duration, plots } from "./plots.js";

const REFRESH_MS = 10_000;

export async function statistics({ name, signal }) {
  const content = h("div");
  const read = async () =>
    update(content, describe(name, await get(path(["classes", name, "statistics"]), signal)));
  await read();
  return [refresh(signal, REFRESH_MS, read), content];
}

function describe(name, measured) {
  const { items, missing } = measured;
  const shown = (method) => (method === "_other" ? "other methods" : method);
  const row = ({
    method,
    calls,
    failed,
    faults,
    errors,
    p50_us: half,
    p99_us: most,
    intervals,
  }) => [
    h("code", {}, shown(method)),
    calls.toLocaleString(),
    failed
      ? Object.entries(errors).map(([code, number]) =>
          badge(`${code}: ${number.toLocaleString()}`, faults > 0 ? "bad" : ""),
        )
      : "none",
    duration(half),
    duration(most),
    bars(`Calls of ${shown(method)}`, { ...measured, intervals }, ["calls", "failed", "faults"]),
  ];
  return [
    missing.length > 0 &&
      h(
        "p",
        { class: "answer warning" },
        `The calls on ${missing.join(", ")} are missing: no response.`,
      ),
    items.length > 0 && h("div", { class: "panel" }, plots(name, measured)),
    items.length
      ? table(
          "Calls of the last hour",
          ["Method", "Calls", "Errors", "50 % within", "99 % within", "Last hour"],
          items.map(row),
        )
      : h("p", { class: "empty" }, "No method was called in the last hour."),
  ];
}
