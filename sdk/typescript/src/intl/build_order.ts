// The order of texts at the top level of a module, which runs during the build and without a host.
//
// Such a run notes the texts that it compares. If it lacks the rank of one, it goes on with a guess
// and fails at its end. `bin/componentize.ts` then lets Node.js rank the texts, and builds again.

/** Texts and their ranks, by the resolved options of a collator as JSON. */
export type Ranks = Record<string, [text: string, rank: number][]>;

/** The build appends this function to the bundle. */
declare function oprcRanks$(): Ranks;

/** Begins the message of that failure. The `Ranks` follow as JSON, with -1 for a missing one. */
const REQUEST = "texts to rank: ";
const UNKNOWN = -1;

const orders = new Map<string, Map<string, number>>();
let hasGuessed = false;

export function compareInBuild(options: object, left: string, right: string): number {
  const key = JSON.stringify(options);
  if (!orders.has(key)) orders.set(key, new Map(oprcRanks$()[key]));
  const ranks = orders.get(key)!;

  const leftRank = ranks.get(left) ?? UNKNOWN;
  const rightRank = ranks.get(right) ?? UNKNOWN;
  if (leftRank !== UNKNOWN && rightRank !== UNKNOWN) return Math.sign(leftRank - rightRank);

  hasGuessed = true;
  ranks.set(left, leftRank).set(right, rightRank);
  const [a, b] = [left, right].map((text) => text.toLowerCase());
  return Number(a > b) - Number(a < b);
}

/** Runs after all modules have loaded. Throws if a comparison was a guess. */
export function requestMissingRanks(): void {
  if (!hasGuessed) return orders.clear();
  const entries = [...orders].map(([key, ranks]) => [key, [...ranks]]);
  throw new Error(REQUEST + JSON.stringify(Object.fromEntries(entries)));
}

/** Runs in Node.js. Returns the ranks that the message of a failed build requests, if any. */
export function requestedRanks(message: string): Ranks | undefined {
  if (!message.startsWith(REQUEST)) return undefined;
  const ranks: Ranks = JSON.parse(message.slice(REQUEST.length));
  for (const [key, entries] of Object.entries(ranks)) {
    const options = JSON.parse(key);
    // an unknown language must not get the order of the developer's machine
    const { compare } = new Intl.Collator([options.locale, "en"], options);
    const texts = entries.map(([text]) => text).sort(compare);
    let rank = 0;
    ranks[key] = texts.map((text, index) => {
      if (compare(texts[rank], text) !== 0) rank = index;
      return [text, rank];
    });
  }
  return ranks;
}
