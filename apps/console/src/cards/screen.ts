import type { Session } from "../api.js";
import type { Child } from "../dom.js";

export async function cards(_session: Session): Promise<Child> {
  return null;
}
