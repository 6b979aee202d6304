// What any method can tell the workflows of its object.
import { host } from "./host.js";
import { toBytes } from "./json.js";
import { encodeValue } from "./step_values.js";

/**
 * Sends a signal to all workflows of this object, or to the one with the id `workflow`. Each keeps
 * it until it waits for it. The value cannot contain instances of your own classes.
 */
export function signal(
  name: string,
  value?: unknown,
  { workflow }: { workflow?: string } = {},
): void {
  host("workflows").signal(name, toBytes(encodeValue(`the signal ${name}`, value)), workflow);
}

/**
 * Cancels a workflow of this object, with its children. Its calls and tasks go on, and its next
 * sleep, signal or `interruptible` step fails with `cancelled`.
 */
export function cancelWorkflow(id: string): void {
  if (typeof id !== "string") {
    throw new TypeError("cancelWorkflow needs the id of a workflow; cancelWorkflows() cancels all");
  }
  host("workflows").cancel(id);
}

/** Cancels all workflows of this object. */
export function cancelWorkflows(): void {
  host("workflows").cancel(undefined);
}
