// Finds where a project uses its functions, and so which of them run only during the build.
import type TS from "typescript6";

import { ts } from "./compiler.js";
import { declarationOf, descendants, functionOf, isStatic, unwrapped } from "./syntax.js";

/** The methods of collections and strings that run their callback at once, and do not keep it. */
const ITERATING =
  /^(every|filter|find\w*|flatMap|forEach|from|groupBy|map|reduce\w*|replace\w*|some|sort|toSorted)$/;

export type Call = TS.CallExpression | TS.NewExpression;

/** The call that has an expression as its callee, if any. */
export function callOf(callee: TS.Node): Call | undefined {
  const { parent } = callee;
  if (unwrapped(parent) === unwrapped(callee)) return callOf(parent);
  return ts.isCallOrNewExpression(parent) && parent.expression === callee ? parent : undefined;
}

/** `items`, if the expression is the callback in a call such as `items.forEach(callback)`. */
export function iteratedBy(callback: TS.Node): TS.Expression | undefined {
  const { parent } = callback;
  if (!ts.isCallExpression(parent) || parent.expression === callback) return undefined;
  const method = parent.expression;
  const isIterating = ts.isPropertyAccessExpression(method) && ITERATING.test(method.name.text);
  return isIterating ? method.expression : undefined;
}

/** The function or the initial value of an instance that contains a node; none at the top level. */
export const ownerOf = (node: TS.Node): TS.Node | undefined =>
  ts.findAncestor(
    node.parent,
    (it) => ts.isFunctionLike(it) || (ts.isPropertyDeclaration(it) && !isStatic(it)),
  );

export class CallSites {
  #checker: TS.TypeChecker;
  #deployed: Set<TS.Node>;
  /** The expressions that can name a function, by the name that its declaration has. */
  #mentions = new Map<string, TS.Expression[]>();
  #uses = new Map<TS.Node, TS.Expression[]>();

  /** `deployed` has the declarations of the classes whose methods the host calls. */
  constructor(checker: TS.TypeChecker, files: TS.SourceFile[], deployed: TS.Node[]) {
    this.#checker = checker;
    this.#deployed = new Set(deployed);
    for (const file of files) this.#addMentions(file);
  }

  #addMentions(file: TS.SourceFile): void {
    const declaredNames = new Map<string, string | undefined>();
    const isImport = (it: TS.Node) => ts.isImportSpecifier(it) || ts.isImportClause(it);
    const names = descendants(file).filter(ts.isMemberName);
    for (const name of names.filter(({ parent }) => isImport(parent))) {
      const declaration = declarationOf(this.#checker, name);
      declaredNames.set(name.text, declaration && nameOf(declaration));
    }

    for (const name of names) {
      const { parent } = name;
      const isMember = ts.isPropertyAccessExpression(parent) && parent.name === name;
      const isDeclared = "name" in parent && parent.name === name;
      if (!isMember && isDeclared && !ts.isShorthandPropertyAssignment(parent)) continue;
      if (isImport(parent) || ts.isExportSpecifier(parent)) continue;
      if (ts.isTypeReferenceNode(parent) || ts.isTypeQueryNode(parent)) continue;

      const key = (!isMember && declaredNames.get(name.text)) || name.text;
      if (!this.#mentions.has(key)) this.#mentions.set(key, []);
      this.#mentions.get(key)!.push(isMember ? parent : name);
    }
  }

  /** The expressions that name a function. For a constructor, they name its class. */
  usesOf(owner: TS.Node): TS.Expression[] {
    const declaration = namedDeclaration(owner);
    if (!declaration) return [owner as TS.Expression];

    if (!this.#uses.has(declaration)) {
      const isUse = (mention: TS.Expression) => {
        const target = declarationOf(this.#checker, mention);
        // A method of the project's interface can be any method with that name.
        const isOpen = target && ts.isMethodSignature(target);
        return target === declaration || (isOpen && !target.getSourceFile().isDeclarationFile);
      };
      const mentions = this.#mentions.get(nameOf(declaration) ?? "") ?? [];
      this.#uses.set(declaration, mentions.filter(isUse));
    }
    return this.#uses.get(declaration)!;
  }

  /** False if only the top level of modules leads to a node, or nothing does. */
  runsInCall(node: TS.Node, seen = new Set<TS.Node>()): boolean {
    const owner = ownerOf(node);
    if (!owner || seen.has(owner)) return false;
    seen.add(owner);

    const declaration = namedDeclaration(owner) ?? owner;
    const isOfDeployed = this.#deployed.has(declaration) || this.#deployed.has(declaration.parent);
    if (isOfDeployed && !isStatic(declaration as TS.Declaration)) return true;

    // `Plugin.all` does not run the constructor of `Plugin`.
    const isOwnerOfMember = (use: TS.Node) =>
      ts.isClassLike(declaration) && ts.isPropertyAccessExpression(use.parent);
    const uses = this.usesOf(owner).filter((use) => !isOwnerOfMember(use));
    // The host or a package can call a method that the project never names.
    if (uses.length === 0) {
      return !ts.isFunctionDeclaration(declaration) && !ts.isVariableDeclaration(declaration);
    }
    // A function that is passed on or stored can run at any time.
    return uses.some((use) => !(callOf(use) ?? iteratedBy(use)) || this.runsInCall(use, seen));
  }
}

const nameOf = (declaration: TS.Node): string | undefined =>
  ts.getNameOfDeclaration(declaration as TS.Declaration)?.getText();

/** The declaration whose name runs a function or an initial value; none for a callback. */
function namedDeclaration(owner: TS.Node): TS.Node | undefined {
  if (ts.isConstructorDeclaration(owner) || ts.isPropertyDeclaration(owner)) return owner.parent;
  if (!ts.isArrowFunction(owner) && !ts.isFunctionExpression(owner)) return owner;
  const parent = ts.findAncestor(owner.parent, (it) => unwrapped(it) !== owner);
  return parent && functionOf(parent) === owner ? parent : undefined;
}
