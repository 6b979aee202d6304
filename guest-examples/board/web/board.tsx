import { useChat } from "@ai-sdk/react";
import { chatTransport } from "oprc-client/ai";
import { useConnection, useLive } from "oprc-client/react";

import type { Board } from "./app";
import { CardTile, COLUMNS, moveCard } from "./card";
import { Avatar, TextForm } from "./controls";
import { explain } from "./failure";

export function BoardPage({ board, me }: { board: Board; me: string }) {
  const { data, error } = useLive(board.view);
  useConnection(board);
  if (!data) return <main className="notice">{explain(error)}</main>;

  const isOwner = data.owner === me;
  return (
    <main>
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
              <button aria-label={`Remove ${id}`} onClick={() => board.removeMember(id)}>
                ×
              </button>
            )}
          </span>
        ))}
        {isOwner && <TextForm label="Invite a user" onSubmit={board.invite} />}
        {isOwner && (
          <button onClick={() => confirm(`Delete ${data.title}?`) && board.delete()}>
            Delete board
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
            onDrop={(event) => moveCard(board, event.dataTransfer.getData("card"), column)}
          >
            <h2>{name}</h2>
            {data.cards
              .filter((card) => card.column === column)
              .map((card) => (
                <CardTile key={card.id} board={board} card={card} />
              ))}
            {column === "todo" && <TextForm label="Add a card" onSubmit={board.addCard} />}
          </section>
        ))}
      </div>

      <Summary board={board} />
    </main>
  );
}

function Summary({ board }: { board: Board }) {
  const { messages, sendMessage, status, error } = useChat({
    transport: chatTransport(board.summarize),
  });
  const answer = messages.findLast(({ role }) => role === "assistant");
  const text = answer?.parts.map((part) => (part.type === "text" ? part.text : ""));

  return (
    <div className="summary">
      <button
        className="primary"
        disabled={status === "submitted" || status === "streaming"}
        onClick={() => sendMessage({ text: "Summarize the board." })}
      >
        Summarize
      </button>
      <output>{explain(error) ?? text ?? "Ask a language model where things stand."}</output>
    </div>
  );
}
