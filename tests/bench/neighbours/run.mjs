// Measures a light read and a light write beside five busy neighbours: the figures of
// docs/internals/benchmarks.md. The same calls go to a second server, which shares only the
// processors with the neighbour, and so shows what the kernel's scheduler achieves.
//
//   node tests/bench/neighbours/run.mjs OPRC [SECONDS]
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";

import { build, call, openSocket, oprc, project, startServer } from "../server.mjs";
import { subscribe, tokenOf } from "../server.mjs";

const PRODUCTS = 30_000;
const MANIFEST = `
[[class]]
name = "Light"
component = "target/bench.wasm"

[[class]]
name = "Product"
component = "target/bench.wasm"

[[class.index]]
name = "by-price"
fields = ["price"]
`;
const SEARCH_INDEX = '[[class.index]]\nname = "by-word"\nfields = ["name"]\nwords = ["name"]\n';

const seconds = Number(process.argv[3] ?? 10);
const probe = new Worker(new URL("probe.mjs", import.meta.url));
const cli = ({ env }, ...args) => promisify(execFile)(oprc, args, { cwd: project, env });

/** Repeats `action` in this many clients for the time of a measurement. */
async function repeat(clients, action) {
  const end = performance.now() + 1_000 * seconds;
  const client = async () => {
    while (performance.now() < end) await action();
  };
  await Promise.all(Array.from({ length: clients }, client));
}

async function importProducts(server) {
  const name = () => randomBytes(24).toString("hex").replaceAll(/.{6}/g, "$& ");
  const line = (_, price) => JSON.stringify({ id: `p${price}`, fields: { name: name(), price } });
  const file = join(project, "products.jsonl");
  writeFileSync(file, Array.from({ length: PRODUCTS }, line).join("\n"));
  await cli(server, "class", "import", "Product", file);
}

/** Each neighbour prepares its load, and returns the function that runs it. */
const NEIGHBOURS = {
  none: async () => () => sleep(1_000 * seconds),

  async "one user's 60 calls"(server) {
    const user = { ...server, key: tokenOf("eve") };
    // A client pauses after a rejection, as `Retry-After` asks.
    return () => repeat(60, () => call(user, "Product/p0", "render").catch(() => sleep(1_000)));
  },

  async "400 live queries under two names"(server) {
    const sockets = [];
    for (const headers of [{ Authorization: `Bearer ${tokenOf("ann")}` }, {}]) {
      const socket = await openSocket(server, headers);
      sockets.push(socket);
      for (let id = 0; id < 400; id++) {
        const live = { class: "Product", method: "below", payload: [1_000 + id] };
        await subscribe(socket, { id: `${id}`, live });
      }
    }
    const change = () => call(server, "Product/p0", "rename", `${performance.now()}`);
    return async () => {
      await repeat(1, () => change().then(() => sleep(50)));
      for (const socket of sockets) socket.terminate();
    };
  },

  async "four counts"({ address, key }) {
    const url = `http://${address}/api/v1/classes/Product/object-count?where=price%3E%3D0`;
    const count = async () => {
      const response = await fetch(url, { headers: { Authorization: `Bearer ${key}` } });
      const result = await response.json();
      if (result.count !== PRODUCTS) throw new Error(JSON.stringify(result));
    };
    return () => repeat(4, count);
  },

  async "an index build"(server) {
    const deploy = (manifest) => {
      writeFileSync(join(project, "oprc.toml"), manifest);
      return cli(server, "deploy", "--no-build");
    };
    return () => repeat(1, () => deploy(MANIFEST + SEARCH_INDEX).then(() => deploy(MANIFEST)));
  },

  async "a message backlog"(server) {
    await call(server, "Product/1", "spread");
    await sleep(2_000);
    return () => sleep(1_000 * seconds);
  },
};

/** Returns the latencies of the light calls to `servers` while `load` runs. */
async function measure(servers, load) {
  probe.postMessage(servers);
  await load();
  probe.postMessage("stop");
  const [latencies] = await once(probe, "message");
  return latencies.map((times) => times.toSorted((a, b) => a - b));
}

build(new URL("classes.ts", import.meta.url), MANIFEST);
const servers = [await startServer(), await startServer()];
await importProducts(servers[0]);
await measure(servers, () => sleep(3_000)); // fills caches and pools

const percentile = (times, percent) => times[Math.floor((times.length * percent) / 100)].toFixed(1);
console.log("Median and p99 of a light call, in milliseconds:\n");
console.log("| neighbour | read | write | read, second server | write, second server |");
console.log("| --- | ---: | ---: | ---: | ---: |");
for (const [name, prepare] of Object.entries(NEIGHBOURS)) {
  const latencies = await measure(servers, await prepare(servers[0]));
  const cells = latencies.map((times) => `${percentile(times, 50)}; ${percentile(times, 99)}`);
  console.log(`| ${name} | ${cells.join(" | ")} |`);
}
process.exit(0);
