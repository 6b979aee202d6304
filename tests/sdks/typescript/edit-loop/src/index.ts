import { config } from "oprc-sdk";

import { greeting } from "./greeting";

export class Site {
  visits = 0;

  /** @public visitors @readonly */
  static greet() {
    return greeting;
  }

  static async fetch(request: Request) {
    const { pathname } = new URL(request.url);
    if (pathname === "/secret") return new Response(config("KEY"));
    if (pathname === "/echo") return new Response(`${request.method} ${await request.text()}`);
    return new Response("no route", { status: 404 });
  }
}
