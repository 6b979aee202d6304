import type { PendingCall } from "oprc-client";
import { usePendingCalls, useStatus } from "oprc-client/react";
import { useEffect } from "react";

import { attempt, dismiss, type Failure, forgetActions, useActions } from "./actions";
import { app, signInAgain } from "./app";

/** Shows the connection, the changes that the server has not confirmed, and failed actions. */
export function Notices() {
  const status = useStatus(app);
  const isConnected = status !== "offline" && status !== "unauthenticated";
  const unsaved = usePendingCalls(app).filter((call) => call.error || !isConnected);
  const { failures, uploads } = useActions();
  // Each user has a workspace of their own, and must not see the texts of the previous user.
  useEffect(() => forgetActions, []);

  return (
    <aside className="notices" aria-label="Notices">
      <div role="status">
        {status === "offline" && <p>You are offline. Keep this page open to save your changes.</p>}
        {status === "unauthenticated" && (
          <p>
            Please sign in again.
            <button onClick={() => attempt(signInAgain())}>Sign in</button>
          </p>
        )}
        {unsaved.map((call) => (
          <p key={call.id}>
            Not saved yet: {describe(call)}
            {isConnected && <button onClick={() => call.retry()}>Retry</button>}
            {isConnected && <button onClick={() => call.discard()}>Discard</button>}
          </p>
        ))}
        {uploads.map((file, index) => (
          <p key={index}>Uploading {file.name}…</p>
        ))}
      </div>
      {failures.map((failure) => (
        <p key={failure.id} role="alert">
          {failure.text}
          {failure.editAgain && <button onClick={() => editAgain(failure)}>Edit again</button>}
          <button onClick={() => dismiss(failure)}>Dismiss</button>
        </p>
      ))}
    </aside>
  );
}

function editAgain(failure: Failure): void {
  dismiss(failure);
  failure.editAgain?.();
}

function describe({ method, args: [first, second] }: PendingCall): string {
  const texts: Record<string, string> = {
    create: `the board “${first}”`,
    invite: `the invitation of ${first}`,
    addCard: `the card “${first}”`,
    renameCard: `the title “${second}”`,
    moveCard: "the move of a card",
    removeCard: "the removal of a card",
    restoreCard: "the restored card",
    remind: "a reminder",
    startUpload: `the file ${second}`,
    finishUpload: "an attachment",
  };
  return texts[method] ?? "a change";
}
