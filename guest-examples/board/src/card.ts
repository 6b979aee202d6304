import { MethodError } from "oprc-sdk";

import { problemOf } from "./text";

export type Column = "todo" | "doing" | "done";
/** A file in the bucket. */
export type Attachment = { key: string; name: string; isUploaded: boolean };
export type Card = {
  id: string;
  title: string;
  column: Column;
  author: string;
  createdAt: Date;
  reminder?: { at: Date; isDue: boolean };
  files: Attachment[];
};

export function newCard(title: string, author: string): Card {
  const id = crypto.randomUUID();
  return { id, title: checked(title), column: "todo", author, createdAt: new Date(), files: [] };
}

export function fileOf(card: Card, key: string): Attachment {
  const file = card.files.find((candidate) => candidate.key === key);
  if (!file) throw new MethodError("This card has no such file.");
  return file;
}

/** Returns a trimmed title or name. Throws if it is blank or too long. */
export function checked(text: string): string {
  const problem = problemOf(text);
  if (problem) throw new MethodError(problem);
  return text.trim();
}
