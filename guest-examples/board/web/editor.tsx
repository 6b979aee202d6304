import { type SubmitEvent, useState } from "react";

import { TextInput } from "./controls";

/** The id of a card, and the text in its editor. */
export type Draft = { id: string; title: string };

interface Props {
  draft: Draft;
  /** The title that the card has. */
  current: string;
  /** `seen` is the title that the card had when the editor was opened. */
  onSave(draft: Draft, seen: string): void;
  onClose(): void;
}

const showModal = (dialog: HTMLDialogElement | null) => dialog?.showModal();

/** A dialog outside the card, so that its text survives when someone moves or removes the card. */
export function TitleEditor({ draft, current, onSave, onClose }: Props) {
  const [seen] = useState(current);

  function save({ currentTarget }: SubmitEvent<HTMLFormElement>) {
    onSave({ ...draft, title: String(new FormData(currentTarget).get("text")).trim() }, seen);
  }

  return (
    <dialog ref={showModal} aria-labelledby="editor" onClose={onClose}>
      <form method="dialog" onSubmit={save}>
        <h2 id="editor">Edit “{seen}”</h2>
        <TextInput aria-label="Title" defaultValue={draft.title} />
        <button className="primary">Save</button>
        <button type="button" onClick={(event) => event.currentTarget.closest("dialog")!.close()}>
          Cancel
        </button>
      </form>
    </dialog>
  );
}
