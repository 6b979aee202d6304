// The export `oprc:odgm/authorization`. Only a project with an `authorize` contains this module.
import { MethodError } from "./errors.js";
import { host } from "./host.js";
import type { FieldStore, Identity, Option } from "./imports.js";
import { kebab } from "./names.js";
import type { StateModel } from "./state.js";
import { userOf, type VisitorAccess } from "./user.js";

const CONNECT = "$connect";

/**
 * Returns the export. `guarded` has each class with an `authorize`, and the names of its methods in
 * the source. `modelOf` finds a class by its declared or deployed name.
 */
export function authorizationOf(
  guarded: [className: string, methods: string[]][],
  modelOf: (className: string) => StateModel,
): { authorize(user: Option<Identity>, exportedName: string): boolean } {
  const sourceNames = new Map<StateModel, Map<string, string>>();
  for (const [className, methods] of guarded) {
    // A method is exported under its name in WIT if the host does not allow its own, as `größe`.
    const names = new Map([...methods, CONNECT].map((name) => [name, name]));
    for (const name of methods) names.set(kebab(name), name);
    sourceNames.set(modelOf(className), names);
  }

  return {
    authorize(user, exportedName) {
      const model = modelOf(host("context").self()!.class);
      const method = sourceNames.get(model)?.get(exportedName);
      if (method === undefined) return false;
      try {
        return admits(model, { user: user ? userOf(user) : undefined, method });
      } catch (error) {
        if (error instanceof MethodError) return false;
        return host("runtime").fail(error);
      }
    },
  };
}

/** Runs `authorize` on an instance of its own, which shares no value with that of the method. */
function admits(model: StateModel, access: VisitorAccess): boolean {
  const state = model.begin(readOnly(host("fields")));
  const answer = (state.instance as { authorize(access: VisitorAccess): unknown }).authorize(
    access,
  );
  if (answer instanceof Promise) throw new TypeError("it must return a boolean, not a promise");
  // This throws after a change, which would otherwise be lost unnoticed.
  state.save();
  return answer === true;
}

function readOnly({ getText, getJson, missing, scanJson, collectionSize }: FieldStore): FieldStore {
  const refuse = (key: string) => {
    throw new TypeError(`it can only read, but changes ${key}; do that in a method`);
  };
  const writes = { setText: refuse, delete: refuse, clearCollection: refuse };
  // Computed initial values are stored when a method uses them.
  return { getText, getJson, missing, scanJson, collectionSize, initialize() {}, ...writes };
}
