// Finds a connection that the top level of a module opens, as `new Redis()` does.
//
// Drivers connect in a job, and catch the error. The build does not run jobs: they would stay in
// the snapshot and connect in each call, also in the turns, which may not.
import { phase } from "../host.js";

/** The engine does not say when its jobs have ended. Drivers connect within a few rounds. */
const JOB_ROUNDS = 100;

let earlyConnection: Error | undefined;

/** Throws during the build, which then fails even if the error is caught. */
export function rejectConnectionInBuild(): void {
  if (!phase.isBuild) return;
  earlyConnection ??= new Error(
    "the top level of a module opens a connection, but it runs only once, during the build: " +
      "create the client in a task or an HTTP handler",
  );
  throw earlyConnection;
}

/** Runs the jobs that the modules have left. Fails if one of them has needed a call. */
export async function finishTopLevel(): Promise<void> {
  phase.isBuild = true;
  phase.refusal = undefined;
  for (let round = 0; round < JOB_ROUNDS; round++) await Promise.resolve();
  phase.isBuild = false;

  const error = earlyConnection ?? phase.refusal;
  if (error) throw error;
}
