import { type Access, context, MethodError } from "oprc-sdk";

/** A counter. The properties of each object are stored when a method returns. */
export default class MyClass {
  count = 0;

  /** A signed-in user can call the `@public` methods of the object that has her id. */
  authorize({ user }: Access): boolean {
    return user.id === context.self?.id;
  }

  /**
   * Adds to the count, and returns the sum.
   * @public
   */
  increment(by: number): number {
    if (by < 0) throw new MethodError(`${by} is negative`);
    this.count += by;
    return this.count;
  }

  /**
   * Returns the count.
   * @public @readonly
   */
  value(): number {
    return this.count;
  }
}
