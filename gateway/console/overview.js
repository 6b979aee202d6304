// The state of the cluster, refreshed while the page is visible.

import { alerts } from "./alerts.js";
import { get, path } from "./api.js";
import { badge, count, facts, h, refresh, table, update } from "./dom.js";
import { workers } from "./workers.js";

const REFRESH_MS = 2000;
const HOST_TONES = {
  alive: "good",
  draining: "warning",
  stopping: "warning",
  lost: "bad",
  down: "bad",
  failed: "bad",
};

export async function overview({ signal }) {
  const content = h("div");
  const updated = h("p", { class: "state" });
  const read = async () => {
    update(content, describe(await get(path(["cluster"]), signal)));
    updated.textContent = `Updated at ${new Date().toLocaleTimeString()}`;
  };
  await read();
  return [h("h1", {}, "Overview"), updated, refresh(signal, REFRESH_MS, read), content];
}

function describe(cluster) {
  const { nodes, logs, partitions, catalog } = cluster;
  // partitions with the same group share a log, and so its replicas
  const groups = new Map(partitions.map((partition) => [partition.group, partition]));
  const alive = nodes.filter(({ state }) => state === "alive").length;
  const zones = [...new Set(nodes.map(({ zone }) => zone))].sort();
  const commits = logs.reduce((sum, log) => sum + log.commits_per_minute, 0);
  const lags = [catalog, ...groups.values()].flatMap((group) =>
    group.replicas.map(({ lag }) => lag ?? 0),
  );
  return [
    alerts(cluster),
    h(
      "div",
      { class: "numbers" },
      facts([
        ["Hosts alive", `${alive} of ${nodes.length}`],
        ["Hosts that may be lost", cluster.spare_hosts],
        ["Partitions", `${partitions.length} in ${count(logs.length, "log")}`],
        ["Commits per second", perSecond(commits)],
        ["Largest lag, in entries", Math.max(0, ...lags).toLocaleString()],
      ]),
    ),
    h("h2", {}, "Hosts"),
    h(
      "div",
      { class: "zones" },
      zones.map((zone) =>
        h(
          "section",
          {},
          zone && h("h3", {}, `Zone ${zone}`),
          h("ul", { class: "cards" }, nodes.filter((node) => node.zone === zone).map(host)),
        ),
      ),
    ),
    h("h2", {}, "Raft logs"),
    table(
      "Raft logs",
      ["Log", "Partitions", "Leader", "Lag of each replica", "Commits per second"],
      [
        ["–", "catalog", leader(catalog), replicas(catalog), "–"],
        ...logs.map((log) => [
          log.group,
          `${log.grid} ${ranges(log.partitions)}`,
          leader(log),
          replicas(groups.get(log.group)),
          perSecond(log.commits_per_minute),
        ]),
      ],
    ),
    ...workers(cluster),
  ];
}

const perSecond = (perMinute) =>
  (perMinute / 60).toLocaleString(undefined, { maximumFractionDigits: 1 });

/** The beginning of a host's id, as in `oprc status`. */
const short = (node) => h("code", { title: node }, node.slice(0, 4));

const leader = (group) => (group.leader ? short(group.leader) : badge("none", "bad"));

function hostLabels({ labels, reserved_for: reserved }) {
  const item = (label) =>
    label === reserved ? badge(`reserved for ${label}`, "active") : badge(label);
  return labels && h("p", { class: "labels" }, labels.map(item));
}

function host(node) {
  const { id, state, leads, holds, processor_percent: processor, reason, conditions = [] } = node;
  return h(
    "li",
    {},
    h(
      "div",
      { class: "row" },
      h("code", {}, id),
      badge(state, HOST_TONES[state]),
      conditions.filter((name) => name !== state).map((name) => badge(name, "bad")),
    ),
    hostLabels(node),
    reason && h("p", {}, reason),
    leads != null && h("p", {}, `leads ${leads} of ${count(holds, "replica")}`),
    processor != null &&
      h(
        "label",
        {},
        `Processor ${processor} %`,
        h("meter", { max: 100, high: 85, value: processor }),
      ),
  );
}

function replicas(group) {
  const state = ({ lag, halted, quarantined }) => {
    if (halted) return badge(`halted: ${halted}`, "bad");
    return quarantined ? badge("being rebuilt", "warning") : (lag ?? "?");
  };
  return h(
    "ul",
    { class: "replicas" },
    group.replicas.map((replica) => h("li", {}, short(replica.node), ": ", state(replica))),
  );
}

/** `0–3, 5` for 0, 1, 2, 3 and 5. */
function ranges(numbers) {
  const found = [];
  for (const number of numbers) {
    const last = found.at(-1);
    if (last && last[1] === number - 1) last[1] = number;
    else found.push([number, number]);
  }
  return found.map(([first, last]) => (first === last ? first : `${first}–${last}`)).join(", ");
}
