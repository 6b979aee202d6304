import type { ComponentProps, MouseEvent, SubmitEvent } from "react";

import { problemOf } from "../src/text";
import { attempt } from "./actions";

export function Avatar({ user }: { user: string }) {
  const letters = [...user];
  const hue = letters.reduce((sum, letter) => sum + 47 * letter.charCodeAt(0), 0) % 360;
  return (
    <span className="avatar" title={user} style={{ background: `oklch(0.5 0.13 ${hue})` }}>
      {letters[0]}
    </span>
  );
}

/** An input for a title or name. Its form refuses a text that the class would refuse. */
export function TextInput(props: ComponentProps<"input">) {
  return (
    <input
      name="text"
      autoComplete="off"
      required
      onInput={({ currentTarget: input }) => input.setCustomValidity(problemOf(input.value) ?? "")}
      {...props}
    />
  );
}

/** One line of text, which the enter key submits. The text returns if its call fails. */
export function TextForm(props: { label: string; onSubmit(text: string): Promise<unknown> }) {
  const { label, onSubmit } = props;

  async function submit(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault();
    const input = event.currentTarget.querySelector("input")!;
    const typed = input.value.trim();
    input.value = "";
    const isSaved = await attempt(onSubmit(typed), { typed });
    if (!isSaved) input.value ||= typed;
  }

  return (
    <form onSubmit={submit}>
      <TextInput aria-label={label} placeholder={`+ ${label}`} />
    </form>
  );
}

/** The first click can remove its button, and the second would hit the button in its place. */
export function ignoreDoubleClick(event: MouseEvent): void {
  if (event.detail > 1) event.stopPropagation();
}
