import { type SubmitEvent, useEffect, useState } from "react";

import { explain } from "./failure";

export function Avatar({ user }: { user: string }) {
  const letters = [...user];
  const hue = letters.reduce((sum, letter) => sum + 47 * letter.charCodeAt(0), 0) % 360;
  return (
    <span className="avatar" title={user} style={{ background: `oklch(0.5 0.13 ${hue})` }}>
      {letters[0]}
    </span>
  );
}

/** One line of text, which the enter key submits. */
export function TextForm({ label, onSubmit }: { label: string; onSubmit(text: string): unknown }) {
  function submit(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault();
    onSubmit(String(new FormData(event.currentTarget).get("text")).trim());
    event.currentTarget.reset();
  }

  return (
    <form onSubmit={submit}>
      <input
        name="text"
        aria-label={label}
        placeholder={`+ ${label}`}
        autoComplete="off"
        required
      />
    </form>
  );
}

/** Shows the last failure of any action on the page, such as the text of a `MethodError`. */
export function Failures() {
  const [failure, setFailure] = useState<Error>();
  useEffect(() => {
    const show = (event: PromiseRejectionEvent) => setFailure(event.reason);
    addEventListener("unhandledrejection", show);
    return () => removeEventListener("unhandledrejection", show);
  }, []);
  if (!failure) return null;

  return (
    <p role="alert">
      {explain(failure)}
      <button onClick={() => setFailure(undefined)}>Dismiss</button>
    </p>
  );
}
