// Keeps the time and the random numbers of the build out of the project's module variables.
import { phase, requireCall } from "../host.js";
import { currentFrames } from "./stack.js";

/**
 * Throws if the top level of one of the project's modules uses `what`, also through a package. A
 * package may use it while it loads, as for a name that is unique within one instance.
 */
export function requireCallInOwnCode(what: string): void {
  if (!phase.isBuild) return;
  const frames = currentFrames();
  if (frames.some(({ isOwn }) => isOwn)) {
    requireCall(frames[0].isOwn ? what : `${frames[0].file}, which uses ${what},`);
  }
}
