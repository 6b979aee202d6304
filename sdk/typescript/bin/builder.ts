// The builder: a process that does the builds of one project for as long as `oprc dev` runs. It
// keeps the compiler with its parsed files, and what it has found out about each module.
//
// Its arguments are the paths of two sockets. It listens on the first one, where each connection
// has one line with a `BuildRequest`, and then the `BuildAnswer`. `oprc dev` listens on the second
// one. The system closes that connection when `oprc dev` ends in any way, and the builder ends too.
import { once } from "node:events";
import { rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { format } from "node:util";

import { build, type BuildRequest } from "./build.js";
import { forgetSources } from "./compiler.js";
import { takeChangedInputs } from "./inputs.js";

const LEVELS = ["log", "warn", "error"] as const;

export interface BuildAnswer {
  /** What the build has written to the console. */
  output: [level: (typeof LEVELS)[number], text: string][];
  /** Why it has failed. */
  error?: string;
}

/** The requests that have succeeded since an input last changed. */
const current = new Set<string>();

async function answerTo(request: string): Promise<BuildAnswer> {
  const output: BuildAnswer["output"] = [];
  for (const level of LEVELS) console[level] = (...args) => output.push([level, format(...args)]);

  const changed = takeChangedInputs();
  forgetSources(changed);
  if (changed.length > 0) current.clear();
  if (current.has(request)) return { output: [["log", "the classes have not changed"]] };

  try {
    await build(JSON.parse(request) as BuildRequest, { isRepeated: true });
    current.add(request);
    return { output };
  } catch (error) {
    return { output, error: (error as Error).message };
  }
}

/** Builds run one after the other, because they share the console and the inputs. */
let lastBuild: Promise<unknown> = Promise.resolve();

function serve(client: Socket): void {
  // A client that has left needs no answer.
  const lines = createInterface({ input: client }).on("error", () => {});
  lines.once("line", (request) => {
    lastBuild = lastBuild.then(async () => client.end(JSON.stringify(await answerTo(request))));
  });
}

const [path, session] = process.argv.slice(2);
// An orderly exit would wait for the threads of a running build.
const end = () => process.kill(process.pid, "SIGKILL");
connect(session).on("error", end).on("close", end).resume();

rmSync(path, { force: true });
await once(createServer(serve).listen(path), "listening");
process.disconnect!();
