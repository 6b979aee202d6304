import { CallError } from "oprc-client";

/** A text for users. Apart from a `MethodError`, the message of a call is for developers. */
export function explain(error: Error | undefined): string | undefined {
  if (!(error instanceof CallError) || error.code === "function-error") return error?.message;
  if (error.code === "denied") return "You have no access to this. Ask the owner of the board.";
  if (error.code === "deleted") return "This board was deleted.";
  return "Something went wrong. Please try again.";
}
