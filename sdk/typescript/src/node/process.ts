// The parts of `process` that packages use in all runtimes. It has no `versions.node`, so they do
// not take it for that of Node.js.
import { noteAccess } from "../access.js";
import { host, phase, requireCall } from "../host.js";
import type { Members } from "../json.js";
import { stderr, stdout } from "../runtime/console.js";
import { missing } from "../runtime/missing.js";
import { currentFrames } from "../runtime/stack.js";

/**
 * The configuration of the class. Packages that look for their options while they load find none.
 */
function configuration(): Map<string, string> {
  noteAccess("process.env");
  if (!phase.isBuild) return new Map(host("config").getAll());

  const frames = currentFrames();
  if (frames.some(({ isOwn }) => isOwn)) {
    requireCall(frames[0].isOwn ? "process.env" : `${frames[0].file}, which reads process.env,`);
  }
  return new Map();
}

const valueOf = (assigned: Members, name: string) =>
  name in assigned ? assigned[name] : configuration().get(name);

const env = new Proxy<Members>(
  {},
  {
    get: valueOf,
    has: (assigned, name: string) => valueOf(assigned, name) !== undefined,
    ownKeys: (assigned) => [...new Set([...Object.keys(assigned), ...configuration().keys()])],
    set: (assigned, name, value) => Reflect.set(assigned, name, String(value)),
    getOwnPropertyDescriptor(assigned, name: string) {
      const value = valueOf(assigned, name);
      return typeof value === "string"
        ? { value, writable: true, enumerable: true, configurable: true }
        : undefined;
    },
  },
);

function hrtime([seconds, nanoseconds] = [0, 0]) {
  const elapsed = Number(hrtime.bigint()) - seconds * 1e9 - nanoseconds;
  return [Math.floor(elapsed / 1e9), elapsed % 1e9];
}
hrtime.bigint = () => BigInt(Math.round(performance.now() * 1e6));

export const process: Members = {
  env,
  hrtime,
  stderr,
  stdout,
  argv: [],
  platform: "wasi",
  version: "",
  versions: {},
  cwd: () => "/",
  uptime: () => performance.now() / 1000,
  emitWarning: (warning: unknown) => console.warn(warning),
  exit: missing("process.exit"),
  nextTick: (callback: (...args: unknown[]) => void, ...args: unknown[]) =>
    queueMicrotask(() => callback(...args)),
  // a component gets no signals or other events of a process
  ...Object.fromEntries(
    ["on", "once", "off", "removeListener"].map((name) => [name, () => process]),
  ),
};
