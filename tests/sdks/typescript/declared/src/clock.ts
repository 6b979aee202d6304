// Reads the clock in each kind of run.
import {
  type Change,
  type Flow,
  functions,
  message,
  type Outcome,
  remote,
  socket,
  task,
  timer,
} from "oprc-sdk";

export class Clock {
  /** Users are admitted from this time on. */
  opensAt = 0;
  isStarted = false;
  times: Record<string, number> = {};

  authorize() {
    return Date.now() >= this.opensAt;
  }

  openAt(time: number) {
    this.opensAt = time;
  }

  /** @public */
  start(other: string) {
    this.isStarted = true;
    this.note("method");
    this.times.function = functions<typeof Clock>("Clock").time();
    this.times.callee = remote<Clock>("Clock", other).now();
    const later = message<Clock>();
    later.note("message");
    later.inTransaction();
    timer<Clock>("timer", { at: new Date(Date.now() + 60_000) }).note("timer");
    task(Clock.work, { reply: "worked" })();
  }

  note(run: string) {
    this.times[run] = Date.now();
  }

  /** @atomic */
  inTransaction() {
    this.note("atomic");
  }

  async inWorkflow(flow: Flow) {
    return { workflow: Date.now(), step: flow.step("read", () => Date.now()) };
  }

  /** @public @readonly */
  now() {
    return Date.now();
  }

  /** @readonly */
  noted() {
    return this.times;
  }

  /** @function */
  static time() {
    return Date.now();
  }

  static work() {
    return Date.now();
  }

  static fetch() {
    return Response.json(Date.now());
  }

  worked(outcome: Outcome<number>) {
    if (outcome.ok) this.times.task = outcome.value;
  }

  noticed(_change: Change) {
    this.note("trigger");
  }

  join(connection: string) {
    socket.send(connection, String(Date.now()));
  }
}
