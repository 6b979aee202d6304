// Classes for end users.
// oxlint-disable no-unused-private-class-members -- the platform calls them
import {
  type Access,
  type Change,
  context,
  count,
  deleteObject,
  FieldMap,
  type Flow,
  functions,
  message,
  MethodError,
  type Outcome,
  remote,
  socket,
  task,
  timer,
  type VisitorAccess,
} from "oprc-sdk";

declare module "oprc-sdk" {
  interface Claims {
    /** What the rule of a locker does for this user. */
    rule?: "change" | "insert" | "delete" | "truthy" | "throw" | "ask";
  }
}

export class Club {
  members: string[] = [];
  foundedAt = new Date();
  notes = new FieldMap<{ text: string }>();

  authorize({ user, method }: Access<Club, "hear">) {
    // @ts-expect-error A misspelt name.
    if (method === "setup") return false;
    return method === "setUp" ? this.members.length === 0 : this.has(user.id);
  }

  /** @public */
  setUp() {
    this.members = [context.user.id];
    this.notes.set("first", { text: functions<typeof Club>("Club").motto() });
  }

  /** @public @readonly */ view() {
    return { notes: [...this.notes.keys()], online: socket.connections() };
  }

  /** @readonly */
  has(user: string) {
    return this.members.includes(user);
  }

  /** Starts all that a private method can get. @public */
  plan() {
    timer<Club>("note", { delay: 60_000 }).note("timer");
    const later = message<Club>();
    later.note("message");
    task(Club.work, { reply: "worked" })();
    this.note("watched");
  }

  /** @public */
  async greet(flow: Flow) {
    await flow.sleep("pause", 1);
    return `welcome, ${context.user.id}`;
  }

  /** @public */
  dissolve(erase: boolean, fails = false) {
    this.notes.get("first")!.text = "changed";
    deleteObject({ erase });
    this.foundedAt = new Date();
    this.note("late");
    if (fails) throw new MethodError("no majority");
    return this.members;
  }

  dissolveInStep(flow: Flow) {
    flow.step("delete", () => void this.dissolve(false));
    return this.members;
  }

  /** @public */
  static crash() {
    throw new RangeError("too far");
  }

  /** @public */
  static miscount() {
    return count("Club", { where: { secret: {} } });
  }

  /** @public */
  static me() {
    return { id: context.user.id, email: context.user.claims.email };
  }

  /** @function */
  static motto() {
    return "welcome";
  }

  /** @public visitors */
  static peek(id: string) {
    return remote<Club>("Club", id, { asCaller: true }).view().notes;
  }

  /** @public */
  static glance(id: string) {
    return remote<Club>("Club", id).view().notes;
  }

  private static work() {
    return "reply";
  }

  private note(key: string) {
    this.notes.set(key, { text: "" });
  }

  private worked(outcome: Outcome<string>) {
    if (outcome.ok) this.note(outcome.value);
  }

  private noticed(_change: Change) {
    this.note("trigger");
  }

  private hear(connection: string, text: string) {
    socket.send(connection, text);
  }
}

class Guarded {
  visitors: string[] = [];
  visits = new FieldMap<number>();

  private authorize = ({ user }: Access): unknown => {
    const { rule } = user.claims;
    if (rule === "change") this.visitors.push(user.id);
    if (rule === "insert") this.visits.set(user.id, 1);
    if (rule === "delete") deleteObject();
    if (rule === "throw") throw new MethodError("keep out");
    if (rule === "ask") return remote<Club>("Club", context.self!.id).has(user.id);
    return rule === "truthy" ? "yes" : true;
  };
}

export class Locker extends Guarded {
  /** @public */
  open() {
    this.visitors.push(context.user.id);
    return [...this.visitors, ...this.visits.keys()];
  }
}

export class Poster {
  authorize({ user, method }: VisitorAccess<Poster>) {
    return method === "read" ? context.self!.id !== "draft" || user !== undefined : true;
  }

  /** @public visitors @readonly */
  read() {
    return "tonight";
  }

  /** @public */
  sign() {}
}
