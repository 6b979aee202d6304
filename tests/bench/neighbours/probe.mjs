// The thread of `run.mjs` that sends the light calls, so that the neighbour's client does not delay
// them. It gets a list of servers, and calls until it gets a second message. Then it returns the
// latencies in milliseconds: for each server those of reads, and those of writes.
import { once } from "node:events";
import { Agent, request } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { parentPort } from "node:worker_threads";

const METHODS = ["read", "write"];
const PAUSE_MS = 2;
const agent = new Agent({ keepAlive: true });

async function latencyOf({ address, key }, method) {
  const url = `http://${address}/api/v1/classes/Light/objects/light/invoke/${method}`;
  const options = { agent, method: "POST", headers: { Authorization: `Bearer ${key}` } };
  const begin = performance.now();
  const [response] = await once(request(url, options).end(), "response");
  await once(response.resume(), "end");
  if (response.statusCode !== 200) throw new Error(`${method} got ${response.statusCode}`);
  return performance.now() - begin;
}

for (;;) {
  const [servers] = await once(parentPort, "message");
  const stop = new AbortController();
  parentPort.once("message", () => stop.abort());
  const calls = servers.flatMap((server) => METHODS.map((method) => ({ server, method })));
  const latencies = calls.map(() => []);
  while (!stop.signal.aborted) {
    for (const [index, { server, method }] of calls.entries()) {
      latencies[index].push(await latencyOf(server, method));
      await sleep(PAUSE_MS);
    }
  }
  parentPort.postMessage(latencies);
}
