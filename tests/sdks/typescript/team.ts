import { FieldMap } from "oprc-sdk";

interface Member {
  name: string;
  email?: string;
}

export default class Team {
  members = new FieldMap<Member>();
  notes = new FieldMap<string>();
  total = 0;
  body: unknown = null;
  motto = "";

  join(name: string): void {
    const user = {
      name,
      role: "undeclared",
      email: "ann@example.com",
    };
    this.members.set(name, user);
  }

  save(body: unknown): void {
    this.body = body;
  }

  load(): unknown {
    return this.body;
  }

  hoard(mib: number): number {
    return Array.from({ length: mib }, () => new Uint8Array(1 << 20).fill(1)).length;
  }

  rename(key: string, name: string): void {
    this.members.get(key)!.name = name;
  }
}
