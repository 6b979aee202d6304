// The command line of `oprc-sdk`. Under `oprc dev` it only asks the builder, so it loads the
// modules of the build when it needs them.
import { parseArgs } from "node:util";

import type { BuildRequest } from "./build.js";
import { askBuilder } from "./builder_client.js";

const USAGE = `usage: oprc-sdk build [--check] [SOURCE [COMPONENT]]
  SOURCE exports the classes; by default src/index.ts. COMPONENT is by default that of oprc.toml. --check also runs tsc.`;

async function run(request: BuildRequest): Promise<void> {
  const answer = await askBuilder(request);
  if (!answer) {
    const { build } = await import("./build.js");
    return build(request);
  }
  for (const [level, text] of answer.output) console[level](text);
  if (answer.error !== undefined) throw new Error(answer.error);
}

try {
  const { values, positionals } = parseArgs({
    options: { check: { type: "boolean" }, help: { type: "boolean" } },
    allowPositionals: true,
  });
  const [command, source = "src/index.ts", output, ...rest] = positionals;
  if (values.help) console.log(USAGE);
  else if (command !== "build" || rest.length > 0) throw new Error(USAGE);
  else await run({ source, output, check: values.check });
} catch (error) {
  console.error(`error: ${(error as Error).message}`);
  process.exitCode = 1;
}
