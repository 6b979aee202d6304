import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { brotliCompressSync, gzipSync } from "node:zlib";

import { TestServer } from "oprc-sdk/testing";

/** Determines the generated inputs. `OPRC_TEST_SEED=2 npm test` tries others. */
export const seed = process.env.OPRC_TEST_SEED ?? 1;

const SDK = "node_modules/.bin/oprc-sdk";
const run = promisify(execFile);

export const build = (source, component) => run(SDK, ["build", source, component]);

/** Like `build`, unless the cache has the component. */
const buildOnce = (source, component) =>
  run("../../build-once", [component, SDK, "build", source, component]);

/**
 * Deploys `src/NAME.ts` as the class `Cases`, which can reach these origins and TCP addresses. Its
 * memory has the default limit.
 */
export async function deploy(name, ...targets) {
  const isOrigin = (target) => target.startsWith("http:");
  const folder = `target/${name}`;
  mkdirSync(folder, { recursive: true });
  await buildOnce(`src/${name}.ts`, `${folder}/cases.wasm`);
  const manifest = `[class]
    name = "Cases"
    component = "cases.wasm"
    allow.http = ${JSON.stringify(targets.filter(isOrigin))}
    allow.tcp = ${JSON.stringify(targets.filter((target) => !isOrigin(target)))}
    config.GREETING = "hello"
    limits = { wall_ms = 30000, cpu_ms = 5000 } # for a busy machine`;
  writeFileSync(`${folder}/oprc.toml`, manifest);
  return TestServer.start(folder);
}

/** Starts an HTTP server for the cases, and returns its origin. */
export async function startApi() {
  /** The response of the last request to `/held`, and a promise for the end of its connection. */
  let held, closed;
  const server = createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, "http://api");
    const body = await text(request);
    const json = (value) =>
      response.setHeader("content-type", "application/json").end(JSON.stringify(value));
    const { authorization, "content-type": type } = request.headers;
    const routes = {
      "/echo": () => json({ method: request.method, url: request.url, authorization, type, body }),
      "/status": () =>
        response
          .writeHead(Number(searchParams.get("is")), {
            location: searchParams.get("to") ?? "",
            "set-cookie": ["a=1", "b=2"],
          })
          .end(),
      "/gzip": () => response.setHeader("content-encoding", "gzip").end(gzipSync("packed")),
      "/brotli": () =>
        response.setHeader("content-encoding", "br").end(brotliCompressSync("packed")),
      "/broken": () => response.write("begun", () => sleep(50).then(() => response.destroy())),
      "/rest/v1/users": () => json([...searchParams]),
      "/silent"() {},
      "/held"() {
        [held, closed] = [response, once(response, "close")];
        response.write("first");
      },
      "/release": () => (held.end("second"), response.end()),
      "/closed": () => closed.then(() => response.end("closed")),
      "/v1/chat/completions"() {
        const answer = (choice) => ({
          id: "1",
          created: 1,
          model: "m",
          choices: [{ index: 0, ...choice }],
        });
        if (!JSON.parse(body).stream) {
          return json(
            answer({ message: { role: "assistant", content: "grüß dich" }, finish_reason: "stop" }),
          );
        }
        response.setHeader("content-type", "text/event-stream");
        for (const content of ["grüß", " dich"]) {
          response.write(`data: ${JSON.stringify(answer({ delta: { content } }))}\n\n`);
        }
        response.end(
          `data: ${JSON.stringify(answer({ delta: {}, finish_reason: "stop" }))}\n\ndata: [DONE]\n\n`,
        );
      },
    };
    routes[pathname]();
  });
  // Otherwise it could close an idle connection just as a client sends the next request on it.
  server.keepAliveTimeout = 0;
  server.on("connection", (socket) => socket.unref());
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}
