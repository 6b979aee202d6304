// Tracks which promises a workflow waits for.
//
// A promise counts its waiters: each `await`, and each promise that `then`, `all` or `race` derives
// from it. A race stops waiting when it is decided. A promise that thereby loses its last waiter is
// *released*, and stops waiting for its own sources. A new waiter reverses that. So a deadline that
// two branches race against keeps running until both races are decided.
//
// The sources of an `async` function's promise are not visible. Such a loser keeps running.

/** The step behind a promise. */
export interface StepObserver {
  readonly isSignal: boolean;
  hasTaken(signal: string): boolean;
  onAwaited(): void;
  onReleased(): void;
  /** The code has not kept the promise, so it can never await it. */
  onDiscarded(): void;
}

interface Node {
  promise: Promise<unknown>;
  step?: StepObserver;
  sources: Node[];
  waiters: number;
  isReleased: boolean;
}

type Callback = ((value: unknown) => unknown) | null | undefined;
type Combinator = (members: Iterable<unknown>) => Promise<unknown>;

const nativeThen = Promise.prototype.then;
const nativeAllSettled = Promise.allSettled.bind(Promise);
const nodes = new WeakMap<Promise<unknown>, Node>();
/** The unsettled promises that have been released, and wait for something that is not visible. */
const running = new Set<Node>();
/** The promises that the code has not kept and that are not settled, without those of steps. */
const discarded = new Set<Node>();
/** The results of `all` and `allSettled` that are not settled. */
const groups = new Set<Node>();
/** The promises that something has subscribed to. This is also tracked outside of workflows. */
const handled = new WeakSet<Promise<unknown>>();
/** False outside of workflows, and while the SDK itself uses a promise. */
let isTracking = false;

export const isHandled = (promise: Promise<unknown>): boolean => handled.has(promise);

function untracked<T>(body: () => T): T {
  const wasTracking = isTracking;
  isTracking = false;
  try {
    return body();
  } finally {
    isTracking = wasTracking;
  }
}

/** Like `then`, but neither waits for the promise nor handles its rejection. */
export function observe(
  promise: Promise<unknown>,
  onValue: Callback,
  onError: Callback = onValue,
): void {
  const wasHandled = handled.has(promise);
  untracked(() => nativeThen.call(promise, onValue, onError));
  if (!wasHandled) handled.delete(promise);
}

function nodeOf(promise: Promise<unknown>): Node {
  let node = nodes.get(promise);
  if (!node) {
    node = { promise, sources: [], waiters: 0, isReleased: false };
    nodes.set(promise, node);
  }
  return node;
}

function addWaiter(node: Node): void {
  node.waiters++;
  node.step?.onAwaited();
  if (!node.isReleased) return;
  node.isReleased = false;
  node.sources.forEach(addWaiter);
}

function keepUntilSettled(set: Set<Node>, node: Node): void {
  if (set.has(node)) return;
  set.add(node);
  observe(node.promise, () => set.delete(node));
}

function removeWaiter(node: Node): void {
  if (--node.waiters > 0) return;
  node.isReleased = true;
  node.sources.forEach(removeWaiter);
  if (node.step) node.step.onReleased();
  else if (node.sources.length === 0) keepUntilSettled(running, node);
  else {
    // The callback of a `then` can be an `async` function too.
    const sources = node.sources.map(({ promise }) => promise);
    observe(
      untracked(() => nativeAllSettled(sources)),
      () => keepUntilSettled(running, node),
    );
  }
}

function removeSources(node: Node, isRemoved: (source: Node) => boolean): void {
  if (!node.isReleased) node.sources.filter(isRemoved).forEach(removeWaiter);
  node.sources = node.sources.filter((source) => !isRemoved(source));
}

const dependsOnlyOnSignals = ({ step, sources }: Node): boolean =>
  step ? step.isSignal : sources.length > 0 && sources.every(dependsOnlyOnSignals);

export function trackStep(promise: Promise<unknown>, step: StepObserver): void {
  nodeOf(promise).step = step;
  // The host reports a step that nothing awaits.
  handled.add(promise);
}

/** To be called just before `await` or the native `then` subscribes to a promise. */
export function noteSubscription(promise: Promise<unknown>): void {
  handled.add(promise);
  if (!isTracking || promise === Promise.prototype) return;
  addWaiter(nodeOf(promise));
}

/** The code has not kept a promise. */
export function noteDiscarded(promise: Promise<unknown>): void {
  const node = nodeOf(promise);
  if (node.step) node.step.onDiscarded();
  else keepUntilSettled(discarded, node);
}

/** Whether a branch is running that no code can await. */
export const hasDiscardedBranch = (): boolean => discarded.size > 0;

/** Whether the loser of a race is waiting for something that is not visible here. */
export const hasRunningLoser = (): boolean =>
  running.size > 0 && [...running].some(({ isReleased }) => isReleased);

/** Whether a group has taken a signal with this name, and has then lost a race. */
export function isTakenByLoser(signal: string): boolean {
  const hasTaken = ({ step, sources }: Node): boolean =>
    step ? step.hasTaken(signal) : sources.some(hasTaken);
  return [...groups].some((group) => group.isReleased && hasTaken(group));
}

function trackedThen(this: Promise<unknown>, onValue: Callback, onError: Callback) {
  if (!isTracking) return nativeThen.call(this, onValue, onError);
  const derived = nodeOf(untracked(() => nativeThen.call(this, onValue, onError)));
  derived.sources = [nodeOf(this)];
  // `catch` has no use for the value, unless its own result is awaited.
  if (onValue) derived.sources.forEach(addWaiter);
  else derived.isReleased = true;
  return derived.promise;
}

/** Wraps a function such as `Promise.all`. `onCreated` gets the node of each result. */
function trackedCombinator(native: Combinator, onCreated: (node: Node) => void): Combinator {
  return function (this: unknown, iterable) {
    const members = [...iterable];
    const combined = nodeOf(untracked(() => native.call(this, members)));
    combined.sources = members.filter((member) => member instanceof Promise).map(nodeOf);
    combined.sources.forEach(addWaiter);
    onCreated(combined);
    return combined.promise;
  };
}

/**
 * Begins the tracking, for the rest of this instance's life, which is one turn. `onFailure` is
 * called when a `Promise.all` is rejected.
 */
export function trackPromises(onFailure: () => void): void {
  const { all, allSettled, any, race, resolve } = Promise;
  const nativeFinally = Promise.prototype.finally;
  const releaseLosers = (node: Node) =>
    observe(node.promise, () => removeSources(node, () => true));
  // The other members continue, but nothing would get the signals that they take.
  const releaseSignals = (node: Node) =>
    observe(node.promise, undefined, () => {
      removeSources(node, dependsOnlyOnSignals);
      onFailure();
    });

  Object.assign(Promise, {
    all: trackedCombinator(all, (node) => {
      keepUntilSettled(groups, node);
      releaseSignals(node);
    }),
    allSettled: trackedCombinator(allSettled, (node) => keepUntilSettled(groups, node)),
    any: trackedCombinator(any, releaseLosers),
    race: trackedCombinator(race, releaseLosers),
    resolve(value: unknown) {
      return untracked(() => resolve.call(this, value));
    },
  });
  Object.assign(Promise.prototype, {
    then: trackedThen,
    finally(this: Promise<unknown>, callback?: (() => void) | null) {
      const derived = nodeOf(untracked(() => nativeFinally.call(this, callback)));
      derived.sources = [nodeOf(this)];
      derived.sources.forEach(addWaiter);
      return derived.promise;
    },
  });
  isTracking = true;
}
