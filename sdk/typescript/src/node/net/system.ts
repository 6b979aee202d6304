// What lookups and sockets share: the errors of Node.js, and the order of its event loop.
import { lastRefusal } from "oprc:net/refusals@0.1.0";

import { forbidInWorkflow } from "../../host.js";
import type { Members } from "../../json.js";
import { fail } from "../../runtime/failure.js";
import { rejectConnectionInBuild } from "../../runtime/top_level.js";
import { whenIdle } from "../../runtime/with_promises.js";

export type Callback<T = void> = (error: Error | null, value?: T) => void;

/** The code of Node.js for each one of `wasi:sockets`. */
const CODES: Record<string, string> = {
  "access-denied": "EACCES",
  "address-in-use": "EADDRINUSE",
  "address-not-bindable": "EADDRNOTAVAIL",
  "connection-aborted": "ECONNABORTED",
  "connection-broken": "EPIPE",
  "connection-refused": "ECONNREFUSED",
  "connection-reset": "ECONNRESET",
  "invalid-argument": "EINVAL",
  "invalid-state": "ENOTCONN",
  "name-unresolvable": "ENOTFOUND",
  "not-supported": "ENOTSUP",
  "out-of-memory": "ENOMEM",
  "permanent-resolver-failure": "EAI_FAIL",
  "remote-unreachable": "EHOSTUNREACH",
  "temporary-resolver-failure": "EAI_AGAIN",
  timeout: "ETIMEDOUT",
};

export const codedError = (
  code: string,
  message: string,
  type: new (message: string) => Error = Error,
): NodeJS.ErrnoException => Object.assign(new type(message), { code });

/** The error value of a function of the host, which the engine may have wrapped in an `Error`. */
export const payloadOf = (thrown: unknown) => ((thrown as Members).payload ?? thrown) as Members;

/** Makes an error such as `connect ECONNREFUSED 10.0.0.1:80` of an error code of WASI. */
export function systemError(thrown: unknown, syscall: string, target = ""): NodeJS.ErrnoException {
  const { tag, val } = payloadOf(thrown);
  if (typeof tag !== "string") return thrown as Error;

  const code = CODES[tag] ?? "UNKNOWN";
  const summary = `${syscall} ${code} ${target}`.trimEnd();
  const reason = tag === "access-denied" ? lastRefusal() : val;
  return Object.assign(codedError(code, reason ? `${summary}: ${reason}` : summary), { syscall });
}

/** Rejects the use of the network during the build and in a workflow. The host checks the rest. */
export function requireNetwork(): void {
  rejectConnectionInBuild();
  forbidInWorkflow("a connection", "flow.task");
}

/**
 * Resolves when all jobs have run. The host can complete I/O at once, but code for Node.js counts
 * on its promises and ticks to run before the next event, for example to add a listener.
 */
export const afterJobs = (): Promise<void> => whenIdle(() => false);

/** Passes the outcome of `work` to a callback, whose own exception fails the call. */
export const report = <T>(work: Promise<T>, callback: Callback<T>): Promise<void> =>
  work.then((value) => callback(null, value), callback).catch(fail);
