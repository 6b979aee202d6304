import { FieldMap, type StoredState } from "oprc-sdk";

export default class Team {
  static stateVersion = 2;

  static upgradeState(_from: number, state: StoredState): void {
    for (const [key, member] of state.entries("members/")) {
      state.set(key.replace("members", "people"), member);
      state.delete(key);
    }
    if (state.has("total")) state.set("amount", state.get("totl"));
    state.delete("total");
    for (const key of state.keys("notes/")) {
      state.set("amount", state.get(key.replace("notes/", "")));
      state.delete(key);
    }
  }

  people = new FieldMap<{ name: string }>();
  amount = 0;

  size(): number {
    return this.people.size;
  }
}
