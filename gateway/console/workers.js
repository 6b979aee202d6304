// The processes that run external functions and tasks.

import { h, table } from "./dom.js";

/** A heading and a table; nothing for a cluster without workers. */
export function workers(cluster) {
  if (!cluster.workers.length) return [];

  const rows = cluster.workers.map(({ id, capacity, serves }) => [
    h("code", {}, id),
    capacity,
    serves.join(", "),
  ]);
  return [h("h2", {}, "Workers"), table("Workers", ["Worker", "Capacity", "Serves"], rows)];
}
