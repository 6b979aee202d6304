// The changes of cards. Most of them show on the page at once, and are undone if the call fails.
import { withOptimisticUpdate } from "oprc-client";

import type { Card, Column } from "../src/card";
import type { Board } from "./app";

/** Shorter than `CLEANUP_MS` of the class, after which the board forgets an upload. */
const UPLOAD_MS_MAX = 30 * 60_000;

export function moveCard(board: Board, id: string, column: Column): Promise<void> {
  return showing(board, board.moveCard, id, { column })(id, column);
}

export function renameCard(board: Board, id: string, title: string, seen: string): Promise<void> {
  return showing(board, board.renameCard, id, { title })(id, title, seen);
}

export function removeCard(board: Board, id: string): Promise<void> {
  return showing(board, board.removeCard, id, { isRemoved: true })(id);
}

export function restoreCard(board: Board, id: string): Promise<void> {
  return showing(board, board.restoreCard, id, { isRemoved: false })(id);
}

/** Uploads a file, and attaches it to a card. After a failure, the board deletes the file. */
export async function attach(board: Board, id: string, file: File): Promise<void> {
  const signal = AbortSignal.timeout(UPLOAD_MS_MAX);
  const { key, url } = await board.startUpload(id, file.name, file.size);
  try {
    const response = await fetch(url, { method: "PUT", body: file, signal }).catch(() => undefined);
    if (!response?.ok) {
      throw new Error(`${file.name} could not be uploaded. Please attach it again.`);
    }
    await board.finishUpload(id, key);
  } catch (error) {
    // If this call fails too, a timer of the board cancels the upload.
    board.cancelUpload(id, key).catch(() => {});
    throw error;
  }
}

/** Returns `method` with an optimistic update that applies `change` to one card. */
function showing<M extends (...args: never) => Promise<void>>(
  board: Board,
  method: M,
  id: string,
  change: Partial<Card & { isRemoved: boolean }>,
): M {
  return withOptimisticUpdate(method, (live, ..._args) =>
    live.update(board.view, [], (view) => ({
      ...view,
      cards: view.cards.map((card) => (card.id === id ? { ...card, ...change } : card)),
    })),
  );
}
