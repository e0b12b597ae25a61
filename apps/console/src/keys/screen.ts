import type { Session } from "../api.js";
import type { Child } from "../dom.js";

export async function keys(_session: Session, _name: string): Promise<Child> {
  return null;
}
