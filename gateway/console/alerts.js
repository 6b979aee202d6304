// What an operator should look at, from the state of the cluster.

import { h } from "./dom.js";

/** Replicas that are further behind do not catch up by themselves soon. */
const LAG_MAX = 10_000;

/** A list of the alerts, most urgent first; null if there are none. */
export function alerts(cluster) {
  const found = [...ofHosts(cluster.hosts), ...ofGroups(cluster)];
  const warnings = [
    ...cluster.warnings,
    ...cluster.placement_warnings,
    ...cluster.suspended,
    ...(cluster.index_warnings ?? []),
    ...(cluster.exceeded_quotas ?? []),
    ...(cluster.backlog_warnings ?? []),
    ...cluster.join_faults,
    ...cluster.worker_warnings,
  ];
  found.push(...warnings.map((text) => ["warning", text]));
  if (!found.length) return null;

  const tones = ["bad", "warning"];
  found.sort(([one], [other]) => tones.indexOf(one) - tones.indexOf(other));
  return h(
    "ul",
    { class: "cards", "aria-label": "Alerts" },
    found.map(([tone, text]) => h("li", { class: `answer ${tone}` }, text)),
  );
}

function ofHosts(hosts) {
  const urgent = ["lost", "down", "failed"];
  const alert = ({ id, state, reason, conditions }) => {
    const text = `Host ${id} is ${conditions && state === "alive" ? "unhealthy" : state}${reason ? `: ${reason}` : ""}`;
    if (urgent.includes(state)) return [["bad", text]];
    return reason ? [["warning", text]] : [];
  };
  return hosts.flatMap(alert);
}

function ofGroups({ catalog, partitions }) {
  const groups = new Map([
    ["the catalog", catalog],
    ...partitions.map((partition) => [`group ${partition.group}`, partition]),
  ]);
  return [...groups].flatMap(([name, { leader, replicas, verification }]) =>
    [
      !leader && ["bad", `There is no leader of ${name}, so requests to it fail.`],
      ["differs", "undecided"].includes(verification?.result) && [
        "bad",
        `The replicas of ${name} differ.`,
      ],
      ...replicas.flatMap(({ host, lag, halted, quarantined, stalled }) => [
        halted && ["bad", `Host ${host} no longer serves ${name}: ${halted}`],
        quarantined && [
          "warning",
          `Host ${host} rebuilds its replica of ${name}, which differed from the others.`,
        ],
        stalled && !halted && ["bad", `Host ${host} does not catch up in ${name}.`],
        lag > LAG_MAX && [
          "warning",
          `Host ${host} is ${lag.toLocaleString()} entries behind in ${name}.`,
        ],
      ]),
    ].filter(Boolean),
  );
}
