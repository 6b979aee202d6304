import { withOptimisticUpdate } from "oprc-client";

import type { Card, Column } from "../src/card";
import type { Board } from "./app";
import { Avatar } from "./controls";

export const COLUMNS: { column: Column; name: string }[] = [
  { column: "todo", name: "To do" },
  { column: "doing", name: "In progress" },
  { column: "done", name: "Done" },
];
const TIME = new Intl.DateTimeFormat([], { weekday: "short", hour: "numeric", minute: "numeric" });

/** Moves a card on the page at once, and back if the call fails. */
export function moveCard(board: Board, id: string, column: Column): Promise<void> {
  const move = withOptimisticUpdate(board.moveCard, (live) =>
    live.update(board.view, [], (view) => ({
      ...view,
      cards: view.cards.map((card) => (card.id === id ? { ...card, column } : card)),
    })),
  );
  return move(id, column);
}

export function CardTile({ board, card }: { board: Board; card: Card }) {
  const { id, reminder } = card;
  const next = COLUMNS.at(COLUMNS.findIndex(({ column }) => column === card.column) + 1);

  async function upload(file?: File) {
    if (!file) return;
    const { key, url } = await board.startUpload(id, file.name, file.size);
    const response = await fetch(url, { method: "PUT", body: file });
    if (!response.ok) throw new Error(`${file.name} could not be uploaded.`);
    await board.finishUpload(id, key);
  }

  async function download(key: string) {
    open(await board.downloadUrl(id, key));
  }

  return (
    <article draggable onDragStart={(event) => event.dataTransfer.setData("card", id)}>
      <h3>{card.title}</h3>
      {reminder && (
        <span className={reminder.isDue ? "tag due" : "tag"}>
          {reminder.isDue ? "Due since" : "Reminder"} {TIME.format(reminder.at)}
        </span>
      )}
      {card.files.map(({ key, name, isUploaded }) => (
        <button key={key} className="tag" disabled={!isUploaded} onClick={() => download(key)}>
          ↓ {name}
        </button>
      ))}

      <footer>
        <Avatar user={card.author} />
        <select
          aria-label="Remind"
          value=""
          onChange={({ target }) => board.remind(id, new Date(Date.now() + Number(target.value)))}
        >
          <option value="" hidden>
            Remind
          </option>
          <option value={5_000}>in 5 seconds</option>
          <option value={3_600_000}>in an hour</option>
          <option value={86_400_000}>tomorrow</option>
        </select>
        <label>
          Attach
          <input
            type="file"
            className="unseen"
            onChange={({ target }) => upload(target.files?.[0])}
          />
        </label>
        <button aria-label="Remove the card" onClick={() => board.removeCard(id)}>
          ×
        </button>
        {next && (
          <button
            aria-label={`Move to ${next.name}`}
            onClick={() => moveCard(board, id, next.column)}
          >
            →
          </button>
        )}
      </footer>
    </article>
  );
}
