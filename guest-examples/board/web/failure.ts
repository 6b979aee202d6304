import { CallError } from "oprc-client";

export const NO_BOARD = "This board was deleted, or you are not a member of it.";
const TEXTS: Record<string, string> = {
  deleted: NO_BOARD,
  denied: NO_BOARD,
  "key-expired": "The connection was lost for too long. Please check whether this was saved.",
  unauthenticated: "Please sign in again.",
  unreachable: "The server cannot be reached.",
};

/** A text for users. Apart from a `MethodError`, the message of a call is for developers. */
export function explain(error: Error | undefined): string | undefined {
  if (!(error instanceof CallError) || error.code === "function-error") return error?.message;
  return TEXTS[error.code] ?? "Something went wrong.";
}
