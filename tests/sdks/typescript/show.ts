import { expire, FieldMap } from "oprc-sdk";

export default class Show {
  code = "";
  attempts = 0;
  queue: string[] = [];
  seats = new FieldMap<string>();
  visits = new FieldMap<number>();
  groups = new FieldMap<string[]>();

  hold(seat: string): void {
    const entries = ["seats", "visits", "groups"].map((map) => `${map}/${seat}`);
    for (const field of ["code", "attempts", "queue", ...entries]) expire(field, 3_600_000);

    this.code += "+";
    this.attempts = 1;
    this.queue = [seat];
    if (!this.seats.has("closed")) this.seats.set(seat, "ann");
    this.visits.set(seat, 1);
    this.groups.set(seat, []);
  }

  misspell(): void {
    expire("seat/A1", 1000);
  }

  visit(seat: string): void {
    this.attempts += 1;
    this.queue.push(seat);
    this.visits.set(seat, (this.visits.get(seat) ?? 0) + 1);
    this.groups.get(seat)?.push("bob");
  }

  sell(seat: string): void {
    if (this.seats.get(seat) === "ann") this.seats.set(seat, "ann");
    this.code = "sold";
    if (this.visits.has(seat)) this.visits.set(seat, 7);
    const group = this.groups.get(seat) ?? [];
    group.splice(0, group.length, "ann");
    this.groups.set(seat, group);
  }

  reset(seat: string): void {
    this.seats.delete(seat);
    this.seats.set(seat, "bob");
    const visits = this.visits.get(seat) ?? 0;
    this.visits.clear();
    this.visits.set(seat, visits);
    this.groups = new FieldMap();
    this.groups.set(seat, []);
  }
}
