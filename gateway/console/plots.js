// Plots of calls, errors and durations over the last hour, from the statistics of a class.

import { count, h } from "./dom.js";
import { minuteText } from "./times.js";

const HOUR_MS = 3_600_000;
const SVG = "http://www.w3.org/2000/svg";
/** The height of a plot in its own units. An interval is one unit wide. */
const HEIGHT = 100;
/** The share of its interval that a bar fills. */
const BAR_WIDTH = 0.75;
/** The histograms measure durations up to this one. Longer ones are null. */
const MEASURED_US_MAX = 10_000_000;

/** Microseconds as text. */
export function duration(us) {
  if (us === null) return "over 10 s";
  return us < 1e6 ? `${us / 1000} ms` : `${us / 1e6} s`;
}

/** The three plots of a class. */
export function plots(name, statistics) {
  const { total, intervals } = statistics;
  const others = total.failed - total.faults;
  const highest = (member) => Math.max(0, ...intervals.map((interval) => interval[member]));
  const measured = intervals.flatMap(({ p50_us: half, p99_us: most }) => [half, most]);
  const durations = measured.map((us) => us ?? MEASURED_US_MAX);
  const [shortest, longest] = [Math.min(...durations), Math.max(...durations)];

  return h(
    "div",
    { class: "plots" },
    figure(
      key("calls", count(total.calls, "call")),
      `up to ${highest("calls").toLocaleString()}`,
      bars(`Calls of ${name}`, statistics, ["calls"]),
    ),
    figure(
      total.failed > 0
        ? [
            total.faults > 0 && key("faults", count(total.faults, "fault")),
            others > 0 && key("failed", `${others.toLocaleString()} refused`),
          ]
        : "No errors",
      total.failed > 0 && `up to ${highest("failed").toLocaleString()}`,
      bars(`Errors of ${name}`, statistics, ["failed", "faults"]),
    ),
    figure(
      [key("p50", `p50 ${duration(total.p50_us)}`), key("p99", `p99 ${duration(total.p99_us)}`)],
      intervals.length > 0 && `up to ${duration(measured.includes(null) ? null : longest)}`,
      lines(`Latency of ${name}`, statistics, shortest, longest),
    ),
  );
}

/** A text with the colour of its series before it. */
const key = (series, text) => h("span", { class: `key ${series}` }, text);

const figure = (keys, scale, picture) =>
  h(
    "figure",
    {},
    h("figcaption", {}, keys, h("small", {}, scale)),
    picture,
    h("div", { class: "axis" }, h("span", {}, "an hour ago"), h("span", {}, "now")),
  );

/**
 * A bar for each interval and each of `members`, such as `calls`. Each member counts a part of the
 * one before it, so its bars are drawn over those.
 */
export function bars(label, statistics, members) {
  const highest = Math.max(...statistics.intervals.map((interval) => interval[members[0]]));
  const bar = (interval, member) => {
    // One call among thousands is still visible.
    const height = Math.max(4, (interval[member] / highest) * HEIGHT);
    const x = column(statistics, interval);
    return svg("rect", { class: member, x, y: HEIGHT - height, width: BAR_WIDTH, height });
  };
  const all = statistics.intervals.flatMap((interval) =>
    members.filter((member) => interval[member] > 0).map((member) => bar(interval, member)),
  );
  return plot(label, statistics, all);
}

/** The two percentiles as steps on a logarithmic scale, with gaps where there were no calls. */
function lines(label, statistics, shortest, longest) {
  const bottom = shortest / 2;
  const y = (us) =>
    HEIGHT * (1 - Math.log((us ?? MEASURED_US_MAX) / bottom) / Math.log(longest / bottom));
  const line = (series) => {
    const points = statistics.intervals.map((interval, at, all) => {
      const follows = all[at - 1]?.start_ms === interval.start_ms - statistics.interval_ms;
      const height = y(interval[`${series}_us`]);
      return follows ? `V${height}h1` : `M${column(statistics, interval)} ${height}h1`;
    });
    return svg("path", { class: series, d: points.join("") });
  };
  return plot(label, statistics, [line("p99"), line("p50")]);
}

const columns = ({ interval_ms: interval }) => Math.round(HOUR_MS / interval);

/** The present interval is the last column. Time is that of the gateway, not of the browser. */
function column(statistics, { start_ms: start }) {
  const { now_ms: now, interval_ms: interval } = statistics;
  const age = Math.floor(now / interval) - start / interval;
  return Math.min(Math.max(columns(statistics) - 1 - age, 0), columns(statistics) - 1);
}

/** A picture with these shapes. The pointer shows the figures of each interval. */
function plot(label, statistics, shapes) {
  const figures = (interval) => {
    const { start_ms: start, calls, failed, p50_us: half, p99_us: most } = interval;
    const text =
      `${minuteText(start)}: ${count(calls, "call")}, ${failed.toLocaleString()} failed, ` +
      `p50 ${duration(half)}, p99 ${duration(most)}`;
    const area = { class: "interval", x: column(statistics, interval), width: 1, height: HEIGHT };
    return svg("rect", area, svg("title", {}, text));
  };
  const attributes = {
    class: "chart",
    role: "img",
    "aria-label": label,
    viewBox: `0 0 ${columns(statistics)} ${HEIGHT}`,
    preserveAspectRatio: "none",
  };
  return svg("svg", attributes, ...shapes, ...statistics.intervals.map(figures));
}

function svg(tag, attributes, ...children) {
  const element = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}
