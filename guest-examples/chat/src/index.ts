import { type Access, context, FieldList, MethodError, socket, timer } from "oprc-sdk";

/** The number of messages that a room keeps. */
const MESSAGES_MAX = 50;
const TEXT_LENGTH_MAX = 1000;
/** A room forgets its messages after this time without a new one. */
const IDLE_MS = 24 * 60 * 60 * 1000;

type Message = { author: string; text: string; sentAt: Date };

/** A chat room. */
export class Room {
  /** In fields of their own, so that a new message does not write the others again. */
  messages = new FieldList<Message>();
  banned = new Set<string>();

  /** Admits each signed-in user who is not banned. */
  authorize({ user }: Access): boolean {
    return !this.banned.has(user.id);
  }

  /**
   * Adds a message of the caller.
   * @public
   */
  say(text: string): void {
    if (text === "" || text.length > TEXT_LENGTH_MAX) {
      throw new MethodError(`a text has 1 to ${TEXT_LENGTH_MAX} characters`);
    }
    const length = this.messages.push({ author: context.user.id, text, sentAt: new Date() });
    if (length > MESSAGES_MAX) this.messages.shift();
    // A timer replaces the one with the same name.
    timer<Room>("idle", { delay: IDLE_MS }).forget();
  }

  /**
   * Returns the newest messages, and the users who are connected.
   * @public @readonly
   */
  view(): { messages: Message[]; online: string[] } {
    const users = socket.connections().flatMap(({ user }) => user ?? []);
    return { messages: [...this.messages], online: [...new Set(users)] };
  }

  /** Locks a user out, also from her open pages. It is not public, so no user can call it. */
  ban(user: string): void {
    this.banned.add(user);
  }

  /** No client can call a protected or private method, but a timer can. */
  protected forget(): void {
    this.messages.clear();
  }
}
