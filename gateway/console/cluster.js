// The hosts, Raft groups and workers of the cluster, refreshed while the page is visible.

import { alerts } from "./alerts.js";
import { get, path } from "./api.js";
import { badge, count, facts, h, table } from "./dom.js";
import { statusView } from "./status-view.js";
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

export async function clusterPage({ signal }) {
  const read = async () => describe(await get(path(["cluster"]), signal));
  const { updated, content } = await statusView(signal, REFRESH_MS, read);
  return [h("h1", {}, "Cluster"), updated, content];
}

function describe(cluster) {
  const { hosts, groups, partitions, catalog } = cluster;
  // the partitions of a group have the same replicas
  const statuses = new Map(partitions.map((partition) => [partition.group, partition]));
  const alive = hosts.filter(({ state }) => state === "alive").length;
  const zones = [...new Set(hosts.map(({ zone }) => zone))].sort();
  const commits = groups.reduce((sum, group) => sum + group.commits_per_minute, 0);
  const lags = [catalog, ...statuses.values()].flatMap((group) =>
    group.replicas.map(({ lag }) => lag),
  );
  return [
    alerts(cluster) ?? h("p", { class: "answer good" }, "No alerts about hosts and replicas."),
    h(
      "div",
      { class: "numbers" },
      facts([
        ["Hosts alive", `${alive} of ${hosts.length}`],
        ["Hosts that may be lost", cluster.spare_hosts],
        ["Partitions", `${partitions.length} in ${count(groups.length, "group")}`],
        ["Commits per second", perSecond(commits)],
        [
          "Largest lag, in entries",
          lags.includes(null) ? "unknown" : Math.max(0, ...lags).toLocaleString(),
        ],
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
          h("ul", { class: "cards" }, hosts.filter((host) => host.zone === zone).map(hostCard)),
        ),
      ),
    ),
    h("h2", {}, "Raft groups"),
    table(
      "Raft groups",
      ["Group", "Partitions", "Leader", "Lag of each replica", "Commits per second"],
      [
        ["–", "catalog", leader(catalog), replicas(catalog), "–"],
        ...groups.map((group) => [
          group.group,
          `${group.grid} ${ranges(group.partitions)}`,
          leader(group),
          replicas(statuses.get(group.group)),
          perSecond(group.commits_per_minute),
        ]),
      ],
    ),
    ...workers(cluster),
  ];
}

const perSecond = (perMinute) =>
  (perMinute / 60).toLocaleString(undefined, { maximumFractionDigits: 1 });

/** The beginning of a host's id, as in `oprc status`. */
const short = (host) => h("code", { title: host }, host.slice(0, 4));

const leader = (group) => (group.leader ? short(group.leader) : badge("none", "bad"));

function hostLabels({ labels, reserved_for: reserved }) {
  const item = (label) =>
    label === reserved ? badge(`reserved for ${label}`, "active") : badge(label);
  return labels && h("p", { class: "labels" }, labels.map(item));
}

function hostCard(host) {
  const { id, state, leads, holds, processor_percent: processor, reason, conditions = [] } = host;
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
    hostLabels(host),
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
    group.replicas.map((replica) => h("li", {}, short(replica.host), ": ", state(replica))),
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
