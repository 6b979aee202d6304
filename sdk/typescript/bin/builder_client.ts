// Passes a build under `oprc dev` to the builder of the project, and starts that if none runs. See
// builder.ts.
import { fork } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { dirname, join } from "node:path";
import { json } from "node:stream/consumers";

import type { BuildRequest } from "./build.js";
import type { BuildAnswer } from "./builder.js";

/**
 * The path of a builder's socket, beside that of the session. A builder cannot change its folder,
 * its code or its environment, so the name depends on them.
 */
function socketPath(session: string): string {
  const sdk = readFileSync(new URL("../sources.sha256", import.meta.url), "utf8");
  const identity = JSON.stringify([process.cwd(), sdk, process.env.OPRC_ENGINE_TUNING]);
  return join(dirname(session), createHash("sha256").update(identity).digest("hex").slice(0, 12));
}

async function connectTo(path: string): Promise<Socket> {
  const socket = connect(path);
  await once(socket, "connect");
  return socket;
}

async function startBuilder(path: string, session: string): Promise<Socket> {
  // `oprc dev` ends the process group of a build command, and a pipe in that command would wait
  // for each process that has its output.
  const builder = fork(new URL("builder.js", import.meta.url), [path, session], {
    detached: true,
    stdio: "ignore",
  });
  // It disconnects when it listens, or by ending.
  await once(builder, "disconnect");
  builder.unref();
  return connectTo(path);
}

/**
 * Returns undefined if this process has to build: outside of `oprc dev`, and if the builder does
 * not start or ends without an answer. A build here then shows the reason.
 */
export async function askBuilder(request: BuildRequest): Promise<BuildAnswer | undefined> {
  const session = process.env.OPRC_DEV_SESSION;
  if (!session || process.env.OPRC_DEV !== "1") return undefined;

  const path = socketPath(session);
  try {
    const socket = await connectTo(path).catch(() => startBuilder(path, session));
    socket.write(`${JSON.stringify(request)}\n`);
    return (await json(socket)) as BuildAnswer;
  } catch (error) {
    console.warn(`warning: this build starts from nothing, because the builder fails: ${error}`);
    return undefined;
  }
}
