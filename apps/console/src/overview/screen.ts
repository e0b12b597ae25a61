import type { Session } from "../api.js";
import type { Child } from "../dom.js";

export async function overview(_session: Session, _idle: boolean): Promise<Child> {
  return null;
}
