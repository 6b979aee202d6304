import { aggregate, CallError, count, exists, find, findById, remote, type Query } from "oprc-sdk";

export class Board {
  members = new Set<string>();
  budget = 0n;
  due: Date | string = "never";
  slug: string | null = null;
  seats = 14;
  notes = "";
  origin = { serial: Math.random() };
  planned: Date | null = null;
  parent: string | null = null;
  related: string[] = [];

  plan(members: string[], budget: bigint, due: Date) {
    this.members = new Set(members);
    this.budget = budget;
    this.due = due;
    this.planned = due;
  }

  rename(slug: string) {
    this.slug = slug;
  }

  /** Returns whether the other board has got the name. */
  renameOther(id: string, slug: string) {
    try {
      remote<Board>("Board", id).rename(slug);
      return true;
    } catch (error) {
      if (error instanceof CallError && error.code === "unique-violation") return false;
      throw error;
    }
  }

  /** Returns the number of the user's boards, and the length of the notes of each one. */
  join(user: string, notesLength: number) {
    this.members.add(user);
    const where = { members: { has: user } };
    const total = count(Board, { where, snapshot: true });
    this.notes = "x".repeat(notesLength);
    const { items } = find(Board, { where, order: { budget: "asc" }, fields: ["notes"] });
    return { total, lengths: items.map(({ fields }) => fields.notes.length) };
  }

  /** @readonly */
  pageSizes(user: string, limit: number) {
    const where = { members: { has: user } };
    const sizes = [];
    let after: Uint8Array | undefined;
    do {
      const page = find(Board, { where, order: { budget: "asc" }, limit, after });
      sizes.push(page.items.length);
      after = page.next;
    } while (after);
    return sizes;
  }

  /** @readonly */
  valueOfSlug(slug: string, field: "seats" | "origin") {
    return find(Board, { where: { slug }, fields: [field] }).items[0].fields[field];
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

  /** @readonly */
  feed(users: string[], offset: number) {
    const query = {
      where: { members: { hasAny: users } },
      filter: { $or: [{ slug: null }, { $not: { slug: { in: ["hidden"] } } }] },
      order: { budget: "desc" },
      offset,
      limit: 2,
    } satisfies Query<Board>;
    return { total: count(Board, query), ids: find(Board, query).items.map(({ id }) => id) };
  }

  /** @readonly */
  withSlugs(slugs: string[]) {
    return find(Board, { where: { slug: { in: slugs } }, fields: ["slug"] });
  }

  /** Stores the references, and returns what a query of this board includes. */
  link(id: string, parent: string, related: string[]) {
    this.parent = parent;
    this.related = related;
    const include = {
      parent: { class: Board, fields: ["budget"] },
      related: { class: "Board", fields: ["due"] },
    } as const;
    const { included } = findById(Board, id, { include })!;
    return {
      budget: included.parent?.fields.budget ?? null,
      dated: included.related
        .filter(({ fields }) => fields.due instanceof Date)
        .map((board) => board.id),
    };
  }

  /** @readonly */
  lookUp(id: string) {
    const found = findById(Board, id, { fields: ["budget"] });
    return { exists: exists(Board, id), budget: found?.fields.budget ?? null };
  }

  /** Stores the seats first, so that the groups have an uncommitted write. */
  totals(ids: string[], seats: number) {
    this.seats = seats;
    return aggregate(
      Board,
      { ids },
      {
        groupBy: ["members", "planned"],
        sum: ["budget", "seats"],
        avg: ["seats"],
        max: ["budget"],
        order: { "count()": "desc" },
        limit: 1,
      },
    );
  }

  /**
   * Returns the code of the error.
   *
   * @function
   */
  static tryReach(id: string) {
    try {
      Board.reach(id);
      return "ok";
    } catch (error) {
      return (error as CallError).code;
    }
  }

  /** @function */
  static reach(id: string) {
    remote<Board>("Board", id).lookUp(id);
  }
}
