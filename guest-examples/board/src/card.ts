import { MethodError } from "oprc-sdk";

export const TEXT_LENGTH_MAX = 200;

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

/** Returns a title or name, or throws if it is empty or too long. oprc has checked its type. */
export function checked(text: string): string {
  if (text === "" || text.length > TEXT_LENGTH_MAX) {
    throw new MethodError(`Please write 1 to ${TEXT_LENGTH_MAX} characters.`);
  }
  return text;
}
