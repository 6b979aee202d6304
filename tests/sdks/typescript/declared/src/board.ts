import { count, find } from "oprc-sdk";

export class Board {
  members = new Set<string>();
  budget = 0n;
  due: Date | string = "never";

  plan(members: string[], budget: bigint, due: Date) {
    this.members = new Set(members);
    this.budget = budget;
    this.due = due;
  }

  /** @readonly */
  boardsOf(user: string, least: bigint) {
    const where = { members: { has: user }, budget: { gte: least } };
    const { items } = find(Board, { where, order: { budget: "desc" }, fields: ["due"] });
    return {
      total: count(Board, { where }),
      boards: items.map(({ id, fields }) => ({ id, isDated: fields.due instanceof Date })),
    };
  }

  /** @readonly */
  search(text: string) {
    const where = { members: { search: text } };
    const { items } = find(Board, { where, order: { budget: "desc" } });
    return [count(Board, { where }), ...items.map(({ id }) => id)];
  }

  /** @readonly */
  countEqual(field: string, value: string) {
    return count("Board", { where: { [field]: value }, scan: true });
  }

  /** @readonly */
  countDue(due: string) {
    return count(Board, { where: { due } });
  }
}
