// A class with an expiring field and a timer, which the SDK of each release can build.
import { expire, timer } from "oprc-sdk";

export default class Session {
  token = "";
  /** When the timer has fired, in milliseconds since the Unix epoch. */
  rings: number[] = [];

  open(ms: number): void {
    this.token = "secret";
    expire("token", ms);
    timer<Session>("ring", { delay: ms }).ring();
  }

  ring(): void {
    this.rings.push(Date.now());
  }

  /** @readonly */
  state(): [string, number[]] {
    return [this.token, this.rings];
  }
}
