// The loads of `tests/bench/compare jobs`, for the class of tests/guests/saga. Each prints its
// figures, separated by tabs.
//   node jobs.mjs steps URL oprc|restate SECONDS   steps per second
//   node jobs.mjs waiting URL COUNT                nothing; ends when that many workflows wait
//   node jobs.mjs tasks URL COUNT TOKENS_PER_S SECONDS MODEL_PORT PIDS
//       the median and the 99th percentile of a token's delay in ms, and the growth of the
//       processes' memory in MiB

import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const CLIENTS = 64;
const STEPS = 10;
/** How long the tasks or workflows may take to begin. */
const START_MS_MAX = 300_000;

const [load, server, ...options] = process.argv.slice(2);
const saga = "/api/v1/classes/Saga";

async function open(path, body) {
  const request = http.request(server + path, {
    method: body ? "POST" : "GET",
    headers: { "content-type": "application/json" },
  });
  const [response] = await once(request.end(JSON.stringify(body)), "response");
  if (response.statusCode >= 300) throw new Error(`${path}: ${await text(response)}`);
  return response;
}

const send = async (path, body) => JSON.parse((await text(await open(path, body))) || "null");
const invoke = (object, method, body) => send(`${saga}/objects/${object}/invoke/${method}`, body);

/**
 * Runs `work` with the numbers from 0 on, in all clients, while `goesOn` accepts the next number.
 * Returns how often it ran.
 */
async function repeat(goesOn, work) {
  let next = 0;
  const client = async (_, id) => {
    while (goesOn(next)) await work(next++, id);
  };
  await Promise.all(Array.from({ length: CLIENTS }, client));
  return next;
}

async function until(what, condition) {
  const end = Date.now() + START_MS_MAX;
  while (!(await condition())) {
    if (Date.now() > end) throw new Error(`timed out: ${what}`);
    await sleep(100);
  }
}

async function steps(system, seconds) {
  const begin = performance.now();
  const chain = async (_, client) => {
    const body = { peer: `peer-${client}`, steps: STEPS };
    if (system === "restate") return send(`/Saga/${client}/chain`, body);
    const { id } = await invoke(client, "chain", body);
    const result = await send(`/api/v1/invocations/${id}?wait=60s`);
    if (result.state !== "done") throw new Error(JSON.stringify(result));
  };
  const count = await repeat(() => performance.now() - begin < seconds * 1000, chain);
  return [(count * STEPS * 1000) / (performance.now() - begin)];
}

async function waiting(count) {
  await repeat(
    (n) => n < count,
    (n) => invoke(`waiting-${n}`, "relay", { peer: "peer" }),
  );
  // A workflow leaves the backlog with its first wait.
  await until(
    "all workflows wait",
    async () => (await send(`${saga}/statistics`)).storage.backlog === 0,
  );
  return [];
}

async function tasks(count, tokensPerSecond, seconds, port, pids) {
  const residentKib = (pid) =>
    Number(/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))[1]);
  const residentMib = () => pids.split(",").reduce((sum, pid) => sum + residentKib(pid) / 1024, 0);
  const before = residentMib();
  const answers = [];
  const model = http.createServer((_, response) => answers.push(response));
  await once(model.listen({ port, host: "127.0.0.1", backlog: 4096 }), "listening");
  await repeat(
    (n) => n < count,
    (n) => invoke(`task-${n}`, "begin", { mode: `http://127.0.0.1:${port}/` }),
  );
  await until("all tasks run at once", () => answers.length >= count);

  // Each token is the time at which the model has sent it.
  const delays = [];
  createInterface({ input: await open(`${saga}/events`) }).on("line", (line) => {
    const emitted = line.startsWith("data: ") ? JSON.parse(line.slice(6)).emitted : [];
    for (const { payload } of emitted) delays.push(performance.now() - Number(payload));
  });
  const tokens = seconds * tokensPerSecond;
  const stream = async (answer, n) => {
    await sleep((n * 1000) / tokensPerSecond / count);
    for (let token = 0; token < tokens; token++) {
      answer.write(`${performance.now()}\n`);
      await sleep(1000 / tokensPerSecond);
    }
  };
  await Promise.all(answers.map(stream));
  await until("all tokens arrive", () => delays.length === count * tokens);
  const growth = residentMib() - before;
  await Promise.all(answers.map((answer) => once(answer.end(), "finish")));
  delays.sort((a, b) => a - b);
  return [delays[delays.length >> 1], delays[Math.floor(delays.length * 0.99)], growth];
}

const figures = await { steps, waiting, tasks }[load](...options);
console.log(figures.join("\t"));
process.exit();
