import { noteAccess } from "./access.js";
import { host } from "./host.js";
import { runningState } from "./state.js";

/**
 * Deletes this object when the method returns, with its timers, connections and subscriptions.
 * Until then the method can still use the properties, and its queries still find the object. No
 * change of a property is stored. In a workflow, the end of the step counts. An object with
 * workflows remains until they have ended.
 *
 * `erase` also makes the object's events, task output, timelines and stored results unreadable.
 */
export function deleteObject({ erase = false }: { erase?: boolean } = {}): void {
  if (!host("context").self()) {
    throw new Error("a function or task has no object to delete; use deleteObject() in a method");
  }
  noteAccess("deleteObject()");

  const deletion = erase ? "erase" : "clear";
  const state = runningState();
  // No method runs, as in `authorize`. The host decides whether this code may write.
  if (!state) host("fields")[deletion]();
  else if (state.deletion !== "erase") state.deletion = deletion;
}
