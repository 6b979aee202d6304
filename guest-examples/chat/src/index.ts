import { cancelTimer, emit, FieldList, MethodError, timer } from "oprc-sdk";

/** The number of messages that a room keeps. */
const MESSAGES_MAX = 50;
const TEXT_LENGTH_MAX = 1000;
/** A member leaves the room after this time without a message. */
const IDLE_MS = 10 * 60 * 1000;

/** The messages of a room have the numbers 1, 2, 3 and so on. */
type Message = { number: number; author: string; text: string };

/**
 * A chat room. Browsers get its events: `message` with the message, and `members` with all names.
 */
export default class Room {
  names: string[] = [];
  lastNumber = 0;
  /** In fields of their own, so that a new message does not write the others again. */
  messages = new FieldList<Message>();

  /** Adds a member and returns all members. */
  join(name: string): string[] {
    if (!/^\w{1,20}$/.test(name)) throw new MethodError("a name has 1 to 20 letters, digits or _");
    if (!this.names.includes(name)) {
      this.names.push(name);
      emit("members", this.names);
    }
    restartIdleTimer(name);
    return this.names;
  }

  /** Removes a member. */
  leave(name: string): void {
    if (!this.names.includes(name)) return;
    this.names = this.names.filter((other) => other !== name);
    cancelTimer(idleTimer(name));
    emit("members", this.names);
  }

  /** Adds a message and returns its number. Fails if the author is not a member. */
  say(author: string, text: string): number {
    if (!this.names.includes(author)) throw new MethodError(`${author} is not in the room`);
    if (text === "" || text.length > TEXT_LENGTH_MAX) {
      throw new MethodError(`a text has 1 to ${TEXT_LENGTH_MAX} characters`);
    }
    const message = { number: ++this.lastNumber, author, text };
    if (this.messages.push(message) > MESSAGES_MAX) this.messages.shift();
    emit("message", message);
    restartIdleTimer(author);
    return message.number;
  }

  /**
   * Returns the newest messages.
   * @readonly
   */
  history(): Message[] {
    return [...this.messages];
  }

  /**
   * Returns the names of the members.
   * @readonly
   */
  members(): string[] {
    return this.names;
  }
}

const idleTimer = (name: string) => `idle/${name}`;

/** A timer replaces the one with the same name. */
function restartIdleTimer(name: string): void {
  timer<Room>(idleTimer(name), { delay: IDLE_MS }).leave(name);
}
