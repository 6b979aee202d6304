import type { ChatMessage } from "oprc-client/ai";
import {
  type Access,
  cancelTask,
  cancelTimer,
  config,
  context,
  count,
  deleteObject,
  emit,
  FieldMap,
  find,
  message,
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

/**
 * The time after which removed cards and unfinished uploads are deleted. The page gives up an
 * upload sooner, so no file reaches the bucket after its deletion.
 */
const CLEANUP_MS = 3_600_000;

/** One private board. Users reach only the public methods, and only if `authorize` agrees. */
export class Board {
  title = "";
  owner?: string;
  members = new Set<string>();
  cards = new FieldMap<Card>();
  /** The ids of the removed cards. They can be restored until `purgeCard` deletes them. */
  removed = new Set<string>();
  /** When each delivery of the webhook has arrived, by its id. */
  deliveries = new FieldMap<Date>();

  authorize({ user, method }: Access<Board>): boolean {
    if (method === "create") return this.owner === undefined;
    if (!this.members.has(user.id)) return false;

    const isForOwner = method === "invite" || method === "removeMember" || method === "delete";
    return !isForOwner || user.id === this.owner;
  }

  /**
   * Returns up to `limit` boards of the user whose titles have the words in `search`.
   * @public
   * @readonly
   */
  static mine(search = "", limit?: number) {
    const { items } = find(Board, {
      where: { members: { has: context.user.id } },
      filter: { title: { search } },
      order: { title: "asc" },
      fields: ["title"],
      limit,
    });
    return items.map(({ id, fields }) => ({ id, title: fields.title }));
  }

  /**
   * Returns whether a board exists and has the user as a member.
   * @public
   * @readonly
   */
  static isMine(id: string): boolean {
    return count(Board, { ids: [id], where: { members: { has: context.user.id } } }) > 0;
  }

  /** @public @readonly */
  view() {
    const online = new Set(socket.connections().map(({ user }) => user));
    return {
      title: this.title,
      owner: this.owner,
      members: [...this.members].map((id) => ({ id, isOnline: online.has(id) })),
      cards: [...this.cards.values()]
        .map((card) => ({
          ...card,
          files: card.files.filter((file) => file.isUploaded),
          isRemoved: this.removed.has(card.id),
        }))
        .toSorted((a, b) => +a.createdAt - +b.createdAt),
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
  leave(): void {
    this.removeMember(context.user.id);
  }

  /** @public */
  addCard(title: string): Card {
    const card = newCard(title, context.user.id);
    this.cards.set(card.id, card);
    return card;
  }

  /**
   * Replaces the title `seen`. Fails if the card has another title by now, so that nobody
   * overwrites an edit without having seen it.
   * @public
   */
  renameCard(id: string, title: string, seen: string): void {
    const card = this.#card(id);
    if (card.title !== seen && card.title !== title) {
      throw new MethodError(`Someone has changed the title to “${card.title}”.`);
    }
    this.cards.set(id, { ...card, title: checked(title) });
  }

  /** @public */
  moveCard(id: string, column: Column): void {
    this.cards.set(id, { ...this.#card(id), column });
  }

  /** @public */
  removeCard(id: string): void {
    if (!this.cards.has(id)) return;
    this.removed.add(id);
    timer<Board>(`purge/${id}`, { delay: CLEANUP_MS }).purgeCard(id);
  }

  /** @public */
  restoreCard(id: string): void {
    if (!this.cards.has(id)) throw new MethodError("This card was removed too long ago.");
    this.removed.delete(id);
    cancelTimer(`purge/${id}`);
  }

  purgeCard(id: string): void {
    if (!this.removed.delete(id)) return;
    const { files } = this.#card(id);
    if (files.length > 0) task(Board.deleteFiles)(files);
    this.cards.delete(id);
  }

  /** @public */
  remind(id: string, at: Date): void {
    this.cards.set(id, { ...this.#card(id), reminder: { at, isDue: false } });
    timer<Board>(id, { at }).markDue(id, at);
  }

  /** @public */
  clearReminder(id: string): void {
    const card = this.#card(id);
    delete card.reminder;
    this.cards.set(id, card);
    cancelTimer(id);
  }

  markDue(id: string, at: Date): void {
    const card = this.cards.get(id);
    // The card may be gone, or have another reminder by now.
    if (card?.reminder?.at.getTime() !== at.getTime()) return;
    this.cards.set(id, { ...card, reminder: { at, isDue: true } });
  }

  /**
   * Returns a URL to which the page uploads the file, before it calls `finishUpload` or
   * `cancelUpload`. A timer cancels the upload if the page does neither.
   * @public
   */
  async startUpload(id: string, name: string, bytes: number) {
    const card = this.#card(id);
    const file = { key: crypto.randomUUID(), name: checked(name), isUploaded: false };
    this.cards.set(id, { ...card, files: [...card.files, file] });
    timer<Board>(`upload/${file.key}`, { delay: CLEANUP_MS }).cancelUpload(id, file.key);
    return { key: file.key, url: await bucket.uploadUrl(file, bytes) };
  }

  /** @public */
  finishUpload(id: string, key: string): void {
    const card = this.#card(id);
    fileOf(card, key).isUploaded = true;
    this.cards.set(id, card);
    cancelTimer(`upload/${key}`);
  }

  /**
   * Deletes a file unless its upload has finished, also from a removed card.
   * @public
   */
  cancelUpload(id: string, key: string): void {
    const card = this.cards.get(id);
    const file = card?.files.find((candidate) => candidate.key === key);
    if (card && file && !file.isUploaded) this.#detach(card, file);
    cancelTimer(`upload/${key}`);
  }

  /** @public */
  removeFile(id: string, key: string): void {
    const card = this.#card(id);
    this.#detach(card, fileOf(card, key));
  }

  /** @public @readonly */
  downloadUrl(id: string, key: string): Promise<string> {
    return bucket.downloadUrl(fileOf(this.#card(id), key));
  }

  /** @public */
  summarize(messages: ChatMessage[]): void {
    const cards = this.view().cards.filter((card) => !card.isRemoved);
    task(Board.writeSummary, { key: `summary/${context.user.id}` })(cards, messages);
  }

  /** @public */
  cancelSummary(): void {
    cancelTask(`summary/${context.user.id}`);
  }

  /** A task: it runs beside the board, and the user who has started it gets its output. */
  static async writeSummary(cards: Card[], messages: ChatMessage[]): Promise<void> {
    for await (const chunk of answer(cards, messages)) emit("ui", chunk);
  }

  /** @public */
  delete(): void {
    const files = [...this.cards.values()].flatMap((card) => card.files);
    task(Board.deleteFiles)(files);
    // A running upload can end after this deletion. A board's timers end with the board, so a
    // message to an unused id deletes these files again later.
    const running = files.filter((file) => !file.isUploaded);
    if (running.length > 0) {
      message<Board>("Board", crypto.randomUUID(), { delay: CLEANUP_MS }).sweep(running);
    }
    deleteObject({ erase: true });
  }

  sweep(files: Attachment[]): void {
    task(Board.deleteFiles)(files);
    deleteObject();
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
    if (!card || this.removed.has(id)) throw new MethodError("This card was removed.");
    return card;
  }

  #detach(card: Card, file: Attachment): void {
    this.cards.set(card.id, { ...card, files: card.files.filter(({ key }) => key !== file.key) });
    task(Board.deleteFiles)([file]);
  }
}
