// Tells the host which assignments replace a value, and with it the value's expiry.
//
// The host takes each write of a field that the method has read for a change of its value, which
// keeps the expiry. Only the SDK knows whether the method has assigned a new value instead.
import { host } from "./host.js";

/** The fields for which the running method or step has called `expire`. */
let timedFields: Set<string> | undefined;

/** The expiry applies to the value that the field gets, also by a later assignment. */
export function noteExpiry(field: string): void {
  (timedFields ??= new Set()).add(field);
}

/** Begins a method or step. */
export function forgetExpiries(): void {
  timedFields = undefined;
}

/** Removes the expiry of a field's earlier value. */
export function removeOldExpiry(field: string): void {
  if (!timedFields?.has(field)) host("fields").expire(field, undefined);
}

/**
 * Whether assigning `value` after a read of the `old` one changes that value instead of replacing
 * it. A number cannot change in any other way, and a counter must keep its expiry.
 */
export function isChangeOf(old: unknown, value: unknown): boolean {
  if (typeof value === "object") return value !== null && value === old;
  return isNumber(old) && isNumber(value);
}

export function isNumber(value: unknown): boolean {
  return typeof value === "number" || typeof value === "bigint";
}
