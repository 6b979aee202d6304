// The declared types are the contract of a method, whatever else its values have.
import { MethodError, remote } from "oprc-sdk";

type Patch = { name?: string; avatar?: string | null };
export type Locked = { until: Date };

class Account {
  passwordHash = "secret";

  get displayName() {
    return "Ann";
  }
}

export class User {
  profile = { name: "", avatar: "a.png" as string | null, role: "member" };

  update(patch: Patch) {
    return Object.assign(this.profile, patch);
  }

  promote(id: string) {
    const patch = { name: "Bob", role: "admin" };
    return remote<User>("User", id).update(patch);
  }

  friends(): { displayName: string }[] {
    const plain = { displayName: "Bob", passwordHash: "secret" };
    return [new Account(), plain];
  }

  rows(length: number) {
    return Array.from({ length }, (_, id) => ({ id, text: "x".repeat(80) }));
  }

  /** @throws {Locked} */
  logIn(): void {
    throw new MethodError({ until: new Date(0), passwordHash: "secret" });
  }

  /** @throws {number} */
  logInAs(id: string): void {
    this.profile.name = id;
    remote<User>("User", id).logIn();
  }
}
