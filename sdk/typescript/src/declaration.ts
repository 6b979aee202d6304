// What the build has read from the source of a project: its classes, and the methods that it calls.
import { ValueError } from "./errors.js";
import { parse } from "./json.js";
import { PassedMethod, UNTYPED, type MethodTypes } from "./passed.js";
import type { StateSchema } from "./state.js";
import { fullestResult } from "./structural.js";
import { own, type ValueClasses } from "./values.js";

/** The words that can follow `@public`. */
export const PUBLIC_OPTIONS = ["visitors", "asynchronous", "cancellable"] as const;

/** What `@public` opens, and what the words after it allow in addition. */
export interface PublicMark {
  public: "method" | "function";
  visitors?: boolean;
  asynchronous?: boolean;
  cancellable?: boolean;
}

/** What the host learns about a method besides its types. */
export interface MethodMarks extends Partial<PublicMark> {
  doc?: string;
  readonly?: boolean;
  atomic?: boolean;
  task?: boolean;
  workflow?: boolean;
  /** It is static, and no task. Only the component needs that. */
  isFunction?: boolean;
  /** It gets replies, so it cannot be public. */
  reply?: boolean;
  /** No client can call it. */
  private?: boolean;
}

export interface DeclaredMethod extends MethodMarks {
  types: MethodTypes;
}

/** What has the `fetch` that serves a class: the class, an instance, or the default export. */
export type HandlerOwner = "class" | "instance" | "application";

export interface DeclaredClass {
  /** Undefined if the source has no such class, but only a handler for it. */
  exportName?: string;
  handler?: HandlerOwner;
  /** Whether it has the method `authorize`. */
  authorize?: boolean;
  doc?: string;
  /** The classes of other components that the source names. */
  calls?: string[];
  state: StateSchema;
  /** By their names in the source. */
  methods: Record<string, DeclaredMethod>;
}

/** The types with which the source calls a method. There are several only if all are plain JSON. */
export type CalleeTypes = MethodTypes[] | typeof AMBIGUOUS;

/** What the build reads from the source, and passes to the component as JSON. */
export interface Declared {
  classes: Record<string, DeclaredClass>;
  /** The methods that the source calls, by class and name. */
  callees: Record<string, Record<string, CalleeTypes>>;
}

/** The key of the methods that the source calls with a computed class name. */
export const ANY_CLASS = "*";
/** The key of the functions and tasks that the source declares with `external`. */
export const externalKey = (className: string = ANY_CLASS): string => `external ${className}`;
/** Takes the place of a method that the source calls with contradicting types. */
export const AMBIGUOUS = "ambiguous";

/** Converts the values of the calls of one method. */
export type Callee = typeof UNTYPED;

/** The methods that a project declares or calls. */
export class Declaration {
  readonly classes: Declared["classes"];
  readonly callees: Declared["callees"];
  readonly constructors: ValueClasses;
  /** Each method is compiled once. In a component, the build does that. */
  #compiled = new Map<MethodTypes, PassedMethod>();

  /** `constructors` are the classes of values, by their names in the schemas. */
  constructor(
    { classes = {}, callees = {} }: Partial<Declared> = {},
    constructors: ValueClasses = {},
  ) {
    this.classes = classes;
    this.callees = callees;
    this.constructors = constructors;
  }

  /** A method of a class of the project. */
  exported(className: string, name: string): PassedMethod {
    return this.#compile(this.classes[className].methods[name].types, false);
  }

  /** Compiles the methods of other projects, which each call would otherwise do again. */
  compileCallees(): void {
    for (const types of Object.values(this.callees).flatMap((methods) => Object.values(methods))) {
      if (types !== AMBIGUOUS) types.forEach((it) => this.#compile(it, true));
    }
  }

  /** A method of any class. Throws if the source calls it with contradicting types. */
  callee(className: string, name: string): Callee {
    if (own(own(this.classes, className)?.methods, name)) return this.exported(className, name);

    const types = own(own(this.callees, className), name) ?? own(this.callees[ANY_CLASS], name);
    if (types === AMBIGUOUS) {
      throw new ValueError(
        `the project calls ${name} with different types or parameter names; use one interface for ${className} in all calls, and write its name as a literal`,
      );
    }
    if (!types) return UNTYPED;
    const methods = types.map((it) => this.#compile(it, true));
    return methods.length === 1 ? methods[0] : oneOf(methods);
  }

  #compile(types: MethodTypes, isForeign: boolean): PassedMethod {
    let method = this.#compiled.get(types);
    if (!method) {
      method = new PassedMethod(types, this.constructors, isForeign);
      this.#compiled.set(types, method);
    }
    return method;
  }
}

/** Converts each value by the declaration that keeps most of it. */
function oneOf(methods: PassedMethod[]): Callee {
  const returning = methods.filter(({ result }) => result);
  return {
    argumentsText: (args) =>
      fullestResult(methods, (it) => parse(it.argumentsText(args)))[0].argumentsText(args),
    resultOf: (text) =>
      text === "" || returning.length === 0
        ? undefined
        : fullestResult(returning, (it) => it.resultOf(text))[1],
    errorOf: (json) => fullestResult(methods, (it) => it.errorOf(json))[1],
  };
}
