import type { ChatMessage } from "oprc-client/ai";
import {
  type Access,
  config,
  context,
  deleteObject,
  emit,
  FieldMap,
  find,
  MethodError,
  remote,
  socket,
  task,
  timer,
} from "oprc-sdk";

import * as bucket from "./bucket";
import { type Attachment, type Card, checked, type Column, fileOf, newCard } from "./card";
import { answer } from "./model";
import { verifiedDelivery } from "./webhook";

/** One private board. Users reach only the public methods, and only if `authorize` agrees. */
export class Board {
  title = "";
  owner?: string;
  members = new Set<string>();
  cards = new FieldMap<Card>();
  /** When each delivery of the webhook has arrived, by its id. */
  deliveries = new FieldMap<Date>();

  authorize({ user, method }: Access<Board>): boolean {
    if (method === "create") return this.owner === undefined;
    if (!this.members.has(user.id)) return false;

    const isForOwner = method === "invite" || method === "removeMember" || method === "delete";
    return !isForOwner || user.id === this.owner;
  }

  /**
   * Returns the boards of the user.
   * @public
   * @readonly
   */
  static mine() {
    const { items } = find(Board, {
      where: { members: { has: context.user.id } },
      order: { title: "asc" },
      fields: ["title"],
    });
    return items.map(({ id, fields }) => ({ id, title: fields.title }));
  }

  /** @public @readonly */
  view() {
    const online = new Set(socket.connections().map(({ user }) => user));
    return {
      title: this.title,
      owner: this.owner,
      members: [...this.members].map((id) => ({ id, isOnline: online.has(id) })),
      cards: [...this.cards.values()].toSorted((a, b) => +a.createdAt - +b.createdAt),
    };
  }

  /** @public */
  create(title: string): void {
    this.title = checked(title);
    this.owner = context.user.id;
    this.members.add(this.owner);
  }

  /** @public */
  invite(user: string): void {
    this.members.add(checked(user));
  }

  /** @public */
  removeMember(user: string): void {
    if (user === this.owner) throw new MethodError("The owner cannot leave the board.");
    this.members.delete(user);
  }

  /** @public */
  addCard(title: string): Card {
    const card = newCard(title, context.user.id);
    this.cards.set(card.id, card);
    return card;
  }

  /** @public */
  moveCard(id: string, column: Column): void {
    this.cards.set(id, { ...this.#card(id), column });
  }

  /** @public */
  removeCard(id: string): void {
    const { files } = this.#card(id);
    if (files.length > 0) task(Board.deleteFiles)(files);
    this.cards.delete(id);
  }

  /** @public */
  remind(id: string, at: Date): void {
    this.cards.set(id, { ...this.#card(id), reminder: { at, isDue: false } });
    timer<Board>(id, { at }).markDue(id, at);
  }

  markDue(id: string, at: Date): void {
    const card = this.cards.get(id);
    // The card may be gone, or have another reminder by now.
    if (card?.reminder?.at.getTime() !== at.getTime()) return;
    this.cards.set(id, { ...card, reminder: { at, isDue: true } });
  }

  /**
   * Returns a URL to which the page uploads the file, before it calls `finishUpload`.
   * @public
   */
  async startUpload(id: string, name: string, bytes: number) {
    const card = this.#card(id);
    const file = { key: crypto.randomUUID(), name: checked(name), isUploaded: false };
    this.cards.set(id, { ...card, files: [...card.files, file] });
    return { key: file.key, url: await bucket.uploadUrl(file, bytes) };
  }

  /** @public */
  finishUpload(id: string, key: string): void {
    const card = this.#card(id);
    fileOf(card, key).isUploaded = true;
    this.cards.set(id, card);
  }

  /** @public @readonly */
  downloadUrl(id: string, key: string): Promise<string> {
    return bucket.downloadUrl(fileOf(this.#card(id), key));
  }

  /** @public */
  summarize(messages: ChatMessage[]): void {
    task(Board.writeSummary)(this.view().cards, messages);
  }

  /** A task: it runs beside the board, and the user who has started it gets its output. */
  static async writeSummary(cards: Card[], messages: ChatMessage[]): Promise<void> {
    for await (const chunk of await answer(cards, messages)) emit("ui", chunk);
  }

  /** @public */
  delete(): void {
    task(Board.deleteFiles)([...this.cards.values()].flatMap((card) => card.files));
    deleteObject({ erase: true });
  }

  static async deleteFiles(files: Attachment[]): Promise<void> {
    for (const file of files) await bucket.remove(file);
  }

  /** Adds the card of a webhook, once for each delivery. Returns whether the board exists. */
  receive(delivery: string, title: string): boolean {
    if (this.owner === undefined) return false;
    if (!this.deliveries.has(delivery)) {
      const card = newCard(title, "webhook");
      this.cards.set(card.id, card);
      this.deliveries.set(delivery, card.createdAt);
    }
    return true;
  }

  /** Serves the paths that are not files of the page. */
  static async fetch(request: Request): Promise<Response> {
    const route = `${request.method} ${new URL(request.url).pathname}`;
    if (route === "GET /oidc.json") {
      return Response.json({
        authority: config("OIDC_ISSUER"),
        client_id: config("OIDC_CLIENT_ID"),
      });
    }
    if (route !== "POST /webhook") return new Response(null, { status: 404 });

    const delivery = await verifiedDelivery(request);
    if (!delivery) return new Response("wrong signature or content", { status: 400 });
    const exists = remote<Board>("Board", delivery.board).receive(delivery.id, delivery.title);
    return new Response(null, { status: exists ? 204 : 410 });
  }

  #card(id: string): Card {
    const card = this.cards.get(id);
    if (!card) throw new MethodError("This card was removed.");
    return card;
  }
}
