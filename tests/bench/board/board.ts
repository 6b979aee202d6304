// The class of the comparison `work`. board.rs describes its methods.
import { FieldMap, find } from "oprc-sdk";

type Card = { id: string; title: string; column: string; author: string; createdAt: Date };
type Item = { text: string; done: boolean; estimate: number; labels: string[] };
type Section = { name: string; items: Item[] };
type Plan = { revision: number; sections: Section[] };

export class Board {
  title = "Plans";
  team = "none";
  visits = 0;
  plan: Plan = { revision: 0, sections: [] };
  cards = new FieldMap<Card>();

  addCards(count: number): void {
    for (let n = 0; n < count; n++) {
      const [id, title] = [`c${n}`, `${n}`.padStart(73, "x")];
      this.cards.set(id, {
        id,
        title,
        column: "todo",
        author: "ann",
        createdAt: new Date(n * 1000),
      });
    }
  }

  /** @readonly */
  view(_nonce?: number) {
    const cards = [...this.cards.values()].toSorted((a, b) => +a.createdAt - +b.createdAt);
    return { title: this.title, cards };
  }

  moveCard(id: string): void {
    const card = this.cards.get(id)!;
    card.column = card.column === "todo" ? "done" : "todo";
  }

  savePlan(sections: Section[]): void {
    this.plan = { revision: ++this.visits, sections };
  }

  /** @readonly */
  boardsOf(team: string) {
    const page = find(Board, { where: { team }, fields: ["title", "team", "visits"], limit: 50 });
    return page.items.map(({ id, fields }) => ({
      id,
      title: fields.title,
      team: fields.team,
      visits: fields.visits,
    }));
  }
}
