// Unchanged drivers, with the same results in Node.js. Each case gets the addresses of the servers.
import { once } from "node:events";

import Redis from "ioredis";
import nodemailer from "nodemailer";
import pg from "pg";
import postgres from "postgres";

const USES_TLS = "select ssl from pg_stat_ssl where pid = pg_backend_pid()";

// A pool connects at its first query, and reads the defaults then.
const pool = new pg.Pool({ max: 3, allowExitOnIdle: true });

async function query(options, ...statement) {
  const client = new pg.Client(options);
  try {
    await client.connect();
    return (await client.query(...statement)).rows;
  } finally {
    await client.end();
  }
}

const codeOf = ({ code }) => code;

export const cases = {
  "pg: values": ({ database }) =>
    query(database, "select $1::text a, $2::bytea b, $3::timestamptz c, $4::jsonb d, $5::int[] e", [
      "grüß 🙂",
      Buffer.from([0, 255]),
      new Date(1e12),
      { a: [1] },
      [1, null],
    ]),

  "pg: TLS": async ({ database, ca }) => [
    await query({ ...database, ssl: { ca } }, USES_TLS),
    await query({ ...database, ssl: { ca }, enableChannelBinding: true }, USES_TLS),
    await query({ ...database, ssl: { rejectUnauthorized: false } }, USES_TLS),
    await query({ ...database, ssl: true }, USES_TLS).catch(codeOf),
  ],

  "pg: errors": async ({ database, unused }) => [
    await query({ ...database, password: "wrong" }, "select 1").catch(codeOf),
    await query({ ...database, port: unused }, "select 1").catch(codeOf),
    await query(database, "select 1 / 0").catch(codeOf),
  ],

  async "pg: large results"({ database, ca }) {
    const rows = await query(database, "select n, md5(n::text) from generate_series(1, 10000) n");
    const sent = "0123456789".repeat(200_000);
    const [{ text }] = await query({ ...database, ssl: { ca } }, "select $1::text", [sent]);
    return [rows.length, rows.at(-1), text === sent];
  },

  async "pg: a pool at the top of the module, which stays open"({ database }) {
    Object.assign(pg.defaults, database);
    const queries = [1, 2, 3, 4, 5, 6].map((n) => pool.query("select $1::int * 2 n", [n]));
    return [(await Promise.all(queries)).map(({ rows }) => rows), pool.totalCount];
  },

  async postgres({ database, ca }) {
    const sql = postgres({ ...database, ssl: { ca } });
    const rows = await sql.begin((transaction) => transaction`select ${"grüß"}::text`);
    const usesTls = await sql.unsafe(USES_TLS);
    await sql.end();
    return [rows, usesTls];
  },

  async ioredis({ redisUrl }) {
    const redis = new Redis(redisUrl);
    const replies = await redis.multi().set("n", 1).incr("n").hset("n", "a", 1).exec();
    await redis.set("large", "ü".repeat(300_000));
    const { length } = await redis.get("large");

    const subscriber = redis.duplicate();
    await subscriber.subscribe("news");
    const [message] = await Promise.all([once(subscriber, "message"), redis.publish("news", "hi")]);
    subscriber.disconnect();

    redis.disconnect(true);
    await once(redis, "ready");
    return [
      replies.map(([error, reply]) => error?.message ?? reply),
      length,
      message,
      await redis.quit(),
    ];
  },

  async "nodemailer: STARTTLS"({ smtp, ca }) {
    const options = { host: "localhost", port: smtp, requireTLS: true, tls: { ca } };
    const mail = { from: "a@example.com", to: "b@example.com", subject: "Grüße", text: "Hello" };
    const { accepted, response } = await nodemailer.createTransport(options).sendMail(mail);
    return [accepted, response];
  },
};
