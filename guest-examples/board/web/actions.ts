// Runs the user's actions, and keeps their failures and the running uploads for `Notices`.
import { CallError } from "oprc-client";
import { useSyncExternalStore } from "react";

import { explain } from "./failure";

export interface Failure {
  id: string;
  text: string;
  /** Reopens the form with the user's text. */
  editAgain?(): void;
}

let state = { failures: [] as Failure[], uploads: [] as File[] };
const listeners = new Set<() => void>();

function update(changes: Partial<typeof state>): void {
  state = { ...state, ...changes };
  for (const listener of listeners) listener();
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export const useActions = () => useSyncExternalStore(subscribe, () => state);

export function dismiss(...failures: Failure[]): void {
  update({ failures: state.failures.filter((failure) => !failures.includes(failure)) });
}

export const forgetActions = () => update({ failures: [], uploads: [] });

/**
 * Waits for an action, and returns whether it has succeeded. A failure is shown with the text that
 * the user has `typed`. A success dismisses only the failures that were shown when the action
 * began, because the user may not have seen later failures. A failure that can be edited again
 * stays, because it has the only copy of the user's text.
 */
export async function attempt(
  action: Promise<unknown>,
  { typed, editAgain }: { typed?: string; editAgain?(): void } = {},
): Promise<boolean> {
  const seen = state.failures.filter((failure) => !failure.editAgain);
  try {
    await action;
    dismiss(...seen);
    return true;
  } catch (error) {
    // The user has discarded the call, or it belongs to the previous user.
    const code = error instanceof CallError && error.code;
    if (code === "aborted" || code === "user-changed") return false;
    const text = `${typed ? `“${typed}”: ` : ""}${explain(error as Error)}`;
    const others = state.failures.filter((failure) => failure.text !== text);
    update({ failures: [...others, { id: crypto.randomUUID(), text, editAgain }] });
    return false;
  }
}

/** Lists a file as uploading until `upload` has ended. Meanwhile, leaving the page asks first. */
export async function trackUpload(file: File, upload: Promise<void>): Promise<void> {
  const warn = (event: BeforeUnloadEvent) => event.preventDefault();
  addEventListener("beforeunload", warn);
  update({ uploads: [...state.uploads, file] });
  await attempt(upload);
  update({ uploads: state.uploads.filter((other) => other !== file) });
  removeEventListener("beforeunload", warn);
}
