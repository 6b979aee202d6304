import { useConnection } from "oprc-client/react";
import { useState } from "react";

import { attempt } from "./actions";
import { app, type Board } from "./app";
import { CardTile, COLUMNS, RemovedCard } from "./card";
import { Avatar, ignoreDoubleClick, TextForm } from "./controls";
import { type Draft, TitleEditor } from "./editor";
import { moveCard, renameCard } from "./edits";
import { explain, NO_BOARD } from "./failure";
import { useLastLive } from "./live";
import { Summary } from "./summary";

/** Shows the board of a link for as long as the user is a member, and as soon as that is so. */
export function BoardPage({ id, me }: { id: string; me: string }) {
  const { data: isMine, error } = useLastLive(app.Board.isMine, id);
  if (isMine) return <OpenBoard board={app.Board(id)} me={me} />;
  return <main className="notice">{isMine === false ? NO_BOARD : explain(error)}</main>;
}

function OpenBoard({ board, me }: { board: Board; me: string }) {
  const { data, error } = useLastLive(board.view);
  const [draft, setDraft] = useState<Draft>();
  useConnection(board);
  if (!data) return <main className="notice">{explain(error)}</main>;

  function save({ id, title }: Draft, seen: string) {
    if (title === seen) return;
    const editAgain = () => setDraft({ id, title });
    attempt(renameCard(board, id, title, seen), { typed: title, editAgain });
  }

  const removed = data.cards.filter((card) => card.isRemoved);
  const isOwner = data.owner === me;
  return (
    <main onClickCapture={ignoreDoubleClick}>
      <header>
        <h1>{data.title}</h1>
        {data.members.map(({ id, isOnline }) => (
          <span
            key={id}
            className={isOnline ? "member online" : "member"}
            title={isOnline ? "online" : "away"}
          >
            <Avatar user={id} /> {id}
            {isOwner && id !== me && (
              <button aria-label={`Remove ${id}`} onClick={() => attempt(board.removeMember(id))}>
                ×
              </button>
            )}
          </span>
        ))}
        {isOwner && <TextForm label="Invite a user" onSubmit={board.invite} />}
        {isOwner ? (
          <button onClick={() => confirm(`Delete ${data.title}?`) && attempt(board.delete())}>
            Delete board
          </button>
        ) : (
          <button onClick={() => confirm(`Leave ${data.title}?`) && attempt(board.leave())}>
            Leave board
          </button>
        )}
      </header>

      <div className="columns">
        {COLUMNS.map(({ column, name }) => (
          <section
            key={column}
            className={column}
            onDragOver={(event) =>
              event.dataTransfer.types.includes("card") && event.preventDefault()
            }
            onDrop={(event) => attempt(moveCard(board, event.dataTransfer.getData("card"), column))}
          >
            <h2>{name}</h2>
            {data.cards
              .filter((card) => card.column === column && !card.isRemoved)
              .map((card) => (
                <CardTile
                  key={card.id}
                  board={board}
                  card={card}
                  onEdit={() => setDraft({ id: card.id, title: card.title })}
                />
              ))}
            {column === "todo" && <TextForm label="Add a card" onSubmit={board.addCard} />}
          </section>
        ))}
      </div>

      {removed.length > 0 && (
        <p className="removed">
          Removed in the last hour:{" "}
          {removed.map((card) => (
            <RemovedCard key={card.id} board={board} card={card} />
          ))}
        </p>
      )}
      <Summary board={board} />
      {draft && (
        <TitleEditor
          draft={draft}
          current={data.cards.find(({ id }) => id === draft.id)?.title ?? ""}
          onSave={save}
          onClose={() => setDraft(undefined)}
        />
      )}
    </main>
  );
}
