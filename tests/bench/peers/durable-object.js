// The counter and the board as Durable Objects.
//   POST /ID {"by": 1}
//   POST /board/ID/METHOD [ARGUMENT]

import { DurableObject } from "cloudflare:workers";

export class Counter extends DurableObject {
  async increment(by) {
    const value = ((await this.ctx.storage.get("value")) ?? 0) + by;
    await this.ctx.storage.put("value", value);
    return value;
  }
}

/** tests/bench/board/board.rs describes its methods. Like that class, it caches nothing. */
export class Board extends DurableObject {
  async addCards(count) {
    for (let n = 0; n < count; n++) {
      const [id, title] = [`c${n}`, `${n}`.padStart(73, "x")];
      const card = { id, title, column: "todo", author: "ann", createdAt: new Date(n * 1000) };
      await this.ctx.storage.put(`cards/${id}`, card);
    }
  }

  async view() {
    const stored = await this.ctx.storage.list({ prefix: "cards/" });
    const cards = [...stored.values()].toSorted((a, b) => a.createdAt - b.createdAt);
    // As a text, because the call would otherwise copy each card.
    return JSON.stringify({ title: (await this.ctx.storage.get("title")) ?? "Plans", cards });
  }

  async moveCard(id) {
    const card = await this.ctx.storage.get(`cards/${id}`);
    card.column = card.column === "todo" ? "done" : "todo";
    await this.ctx.storage.put(`cards/${id}`, card);
  }

  async savePlan(sections) {
    const visits = ((await this.ctx.storage.get("visits")) ?? 0) + 1;
    await this.ctx.storage.put({ visits, plan: { revision: visits, sections } });
  }

  /** Durable Objects have no query across objects, so one of them keeps the rows of all. */
  addBoards(count) {
    const { sql } = this.ctx.storage;
    sql.exec("CREATE TABLE boards (id TEXT PRIMARY KEY, title TEXT, team TEXT, visits INTEGER)");
    sql.exec("CREATE INDEX by_team ON boards (team, title)");
    for (let n = 0; n < count; n++) {
      sql.exec("INSERT INTO boards VALUES (?, ?, 'red', 7)", `listed${n}`, `Board ${n}`);
    }
  }

  boardsOf(team) {
    const query = "SELECT * FROM boards WHERE team = ? ORDER BY title LIMIT 50";
    return JSON.stringify(this.ctx.storage.sql.exec(query, team).toArray());
  }
}

export default {
  async fetch(request, env) {
    const [, kind, id, method] = new URL(request.url).pathname.split("/");
    if (kind === "board") {
      const board = env.BOARD.get(env.BOARD.idFromName(id));
      return new Response(await board[method](...(await request.json())));
    }

    const { by } = await request.json();
    const counter = env.COUNTER.get(env.COUNTER.idFromName(kind));
    return Response.json(await counter.increment(by));
  },
};
