// A bucket in memory for the tests, on a free port, so that they can run beside `make board`.
import { once } from "node:events";
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";

/** Returns the stored keys, and a copy of the project whose manifest names this bucket. */
export async function startBucket() {
  const keys = new Set<string>();
  const server = createServer((request, response) => {
    const key = new URL(request.url!, "http://bucket").pathname.split("/").at(-1)!;
    if (request.method === "PUT") keys.add(key);
    if (request.method === "DELETE") keys.delete(key);
    response.end();
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");

  const { port } = server.address() as AddressInfo;
  // The copy shares the build of the project.
  const project = ".oprc/test";
  rmSync(project, { recursive: true, force: true });
  mkdirSync(project, { recursive: true });
  symlinkSync("../../target", `${project}/target`);
  const manifest = readFileSync("oprc.toml", "utf8").replaceAll(":3001", `:${port}`);
  writeFileSync(`${project}/oprc.toml`, manifest);
  return { keys, project };
}
