/**
 * The SDK for classes in TypeScript.
 *
 * A class of oprc is a plain class. Its properties are the state of one object: each is stored in
 * the field with its name, as JSON, and comes back with its declared type. A method reads and
 * changes them like any other properties. The changes are stored together when the method returns.
 * If it throws, nothing is stored. An `async` method ends when all its promises are settled.
 *
 * Operators and other classes can call its methods, except for private ones. The doc comment of a
 * method describes it to callers. There, the tag `@readonly` marks a method that only reads, and
 * `@atomic` one that commits together with the objects that it calls.
 *
 * End users reach only methods with the tag `@public`, and only if the method `authorize` of the
 * object admits them: see {@link Access}. A public static function is open to all of them, and
 * `@public visitors` needs no token.
 *
 * Work that takes long is a {@link task}, or a workflow: a method whose first parameter is a
 * {@link Flow}. Code that runs in a worker is {@link external}.
 *
 * With `static fetch(request: Request): Promise<Response>`, a class also serves HTTP. This handler
 * has no object, and calls objects with {@link remote}.
 *
 * To change the stored shape, declare `static stateVersion = 2` and
 * `static upgradeState(from: number, state: StoredState)`.
 *
 * A unit test creates the class with `new` and calls its methods. Messages, timers, tasks, signals
 * and events then have no effect, and queries and calls of other objects throw. `oprc-sdk/testing`
 * runs tests with a server.
 *
 * @module oprc-sdk
 */

// The globals of a component besides those of ECMAScript are those of a worker.
// docs/reference/javascript.md lists the missing ones.
/// <reference lib="webworker" preserve="true" />
/// <reference lib="webworker.iterable" preserve="true" />
/// <reference lib="webworker.asynciterable" preserve="true" />

export { aggregate } from "./aggregate.js";
export { CallError, MethodError, StepError } from "./errors.js";
export {
  cancelTask,
  cancelTimer,
  expire,
  external,
  functions,
  message,
  remote,
  task,
  timer,
} from "./calls.js";
export { config, context, emit } from "./context.js";
export { deleteObject } from "./deletion.js";
export { FieldList } from "./field_list.js";
export { FieldMap, type KeyRange } from "./field_map.js";
export { count, exists, find, findById } from "./query.js";
export { cancelWorkflow, cancelWorkflows, signal } from "./signals.js";
export { socket } from "./socket.js";

export type { Aggregation, Group, GroupKey, Groups, NumericName, Sum } from "./aggregate.js";
export type { Due, ReplyOptions, TaskOptions } from "./calls.js";
export type { ErrorCode, FailureCode } from "./error_codes.js";
export type {
  Change,
  Flow,
  IsWorkflow,
  Later,
  Passed,
  Remote,
  Step,
  StepOptions,
  Steps,
} from "./method_types.js";
export type { Failure, Outcome, Success } from "./outcome.js";
export type {
  Bound,
  CheckedIncludes,
  Comparable,
  Comparison,
  ElementOperand,
  FieldName,
  FieldPath,
  Filter,
  Found,
  Included,
  IncludedFields,
  Includes,
  MemberAt,
  Operand,
  OrderedName,
  Page,
  Query,
  Referenced,
  ReferenceName,
  Several,
  Stored,
  ValueAt,
  Where,
} from "./query_types.js";
export type { Connection } from "./socket.js";
export type { StoredState } from "./state.js";
export type { Access, Claims, MethodName, User, VisitorAccess } from "./user.js";
