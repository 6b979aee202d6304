// The class of `crowd.mjs`. A card has about 170 bytes.
import { FieldMap, type VisitorAccess } from "oprc-sdk";

type Card = { id: string; title: string; column: string; author: string; createdAt: Date };

export class Board {
  createdAt = new Date();
  members = new Set<string>();
  cards = new FieldMap<Card>();

  authorize({ user }: VisitorAccess<Board>): boolean {
    return user ? this.members.has(user.id) : this.members.has("visitors");
  }

  /** @public visitors @readonly */
  view() {
    return { cards: [...this.cards.values()].toSorted((a, b) => +a.createdAt - +b.createdAt) };
  }

  setUp(members: string[], cards: number): void {
    this.members = new Set(members);
    for (let n = 0; n < cards; n++) {
      const [id, title] = [`c${n}`, `${n}`.padStart(73, "x")];
      this.cards.set(id, { id, title, column: "todo", author: "ann", createdAt: new Date(n) });
    }
  }

  moveCard(id: string, column: string): void {
    this.cards.get(id)!.column = column;
  }
}
