import type { ChangeEvent } from "react";

import type { Card, Column } from "../src/card";
import { attempt, trackUpload } from "./actions";
import type { Board } from "./app";
import { Avatar } from "./controls";
import { attach, moveCard, removeCard, restoreCard } from "./edits";
import { useCardFocus } from "./focus";

export const COLUMNS: { column: Column; name: string }[] = [
  { column: "todo", name: "To do" },
  { column: "doing", name: "In progress" },
  { column: "done", name: "Done" },
];
const TIME = new Intl.DateTimeFormat([], { weekday: "short", hour: "numeric", minute: "numeric" });

type Props = { board: Board; card: Card };

export function CardTile({ board, card, onEdit }: Props & { onEdit(): void }) {
  const { id, reminder } = card;

  function remind({ target: { value } }: ChangeEvent<HTMLSelectElement>) {
    if (value === "never") attempt(board.clearReminder(id));
    else attempt(board.remind(id, new Date(Date.now() + Number(value))));
  }

  function upload({ target }: ChangeEvent<HTMLInputElement>) {
    const file = target.files?.[0];
    if (file) trackUpload(file, attach(board, id, file));
    // Otherwise choosing the same file again would be no change.
    target.value = "";
  }

  return (
    <article
      ref={useCardFocus(id)}
      draggable
      onDragStart={(event) => event.dataTransfer.setData("card", id)}
    >
      <header>
        <h3>{card.title}</h3>
        <button name="edit" onClick={onEdit}>
          Edit
        </button>
        <button
          name="remove"
          aria-label="Remove the card"
          onClick={() => attempt(removeCard(board, id))}
        >
          ×
        </button>
      </header>
      {reminder && (
        <span className={reminder.isDue ? "tag due" : "tag"}>
          {reminder.isDue ? "Due since" : "Reminder"} {TIME.format(reminder.at)}
        </span>
      )}
      {card.files.map(({ key, name }) => (
        <span key={key} className="tag">
          <button onClick={() => attempt(board.downloadUrl(id, key).then(open))}>↓ {name}</button>
          <button
            aria-label={`Delete ${name}`}
            onClick={() => confirm(`Delete ${name}?`) && attempt(board.removeFile(id, key))}
          >
            ×
          </button>
        </span>
      ))}

      <footer>
        <Avatar user={card.author} />
        <select name="remind" aria-label="Remind" value="" onChange={remind}>
          <option value="" hidden>
            Remind
          </option>
          <option value={5_000}>in 5 seconds</option>
          <option value={3_600_000}>in an hour</option>
          <option value={86_400_000}>tomorrow</option>
          {reminder && <option value="never">clear the reminder</option>}
        </select>
        <label>
          Attach
          <input name="attach" type="file" className="unseen" onChange={upload} />
        </label>
        <MoveButton board={board} card={card} step={-1} />
        <MoveButton board={board} card={card} step={1} />
      </footer>
    </article>
  );
}

/** At the edge of the board it is only `aria-disabled`, so that it can keep the focus. */
function MoveButton({ board, card, step }: Props & { step: -1 | 1 }) {
  const target = COLUMNS[COLUMNS.findIndex(({ column }) => column === card.column) + step];
  const direction = step < 0 ? "back" : "forward";
  return (
    <button
      name={direction}
      aria-label={target ? `Move to ${target.name}` : `Move ${direction}`}
      aria-disabled={target ? undefined : true}
      onClick={() => target && attempt(moveCard(board, card.id, target.column))}
    >
      {step < 0 ? "←" : "→"}
    </button>
  );
}

export function RemovedCard({ board, card }: Props) {
  return (
    <span ref={useCardFocus(card.id)} className="tag">
      <s>{card.title}</s>
      <button
        aria-label={`Undo the removal of ${card.title}`}
        onClick={() => attempt(restoreCard(board, card.id))}
      >
        Undo
      </button>
    </span>
  );
}
