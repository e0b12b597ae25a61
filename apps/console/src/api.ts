// Calls to this page's node (apps/node/src/console), and what they answer.

export interface Fault {
  reason: string;
  sentence: string;
  facts: Record<string, string>;
}

export class Refused extends Error {
  constructor(readonly fault: Fault) {
    super(fault.sentence);
  }
}

export interface Me {
  person: string;
  passkeys: { id: string; admin: boolean }[];
  trial: boolean;
  clients: Client[];
  admin: boolean;
  rules: boolean;
  nodes: boolean;
  pages: Record<string, string>;
  pages_needed: number;
}

export interface Client {
  id: string;
  tenant: string;
}

export interface Hello {
  cluster: string;
  node: string;
  rp_id: string;
  time: number;
  challenge: string;
  trial: string[];
  me: Me | null;
}

/** A person who is logged in, and where. */
export type Session = Hello & { me: Me };

export interface Quorum {
  group: string;
  persons: number;
}

/** A request that waits. `text` is what is signed; `words` is null where it is cut. */
export interface Pending {
  tenant: string;
  id: string;
  client: string;
  key: string;
  action: number;
  intent: string;
  bundle: string;
  text: string;
  words: string | null;
  expires: number;
  state: string;
  reason: string;
  stopped: string | null;
  needs: { rule: string; needed: Quorum[]; missing: Quorum[] }[][];
  approved: string[];
  asked: string[];
  again: boolean;
  limits: { limit: string; amount: string; max: string; left: string | null; decimals: number | null }[];
  advice: { first_count: number; first: string[]; alike: [string, string][] } | null;
}

export interface Entry {
  time: number;
  tenant: string;
  id: string;
  client: string;
  action: string;
  key: string;
  state: string;
  rule: string;
  reason: string;
  note: string;
  summary: string;
  transaction: string;
  payment_count: number;
  payments: { asset: string; amount: string; address: string; payee: string }[];
}

export interface Story {
  entry: Entry | null;
  story: { leaf: number; time: number; kind: string; who: string; detail: string }[];
  pending: Pending | null;
}

export interface Change {
  looser: boolean;
  file: string;
  item: string;
  words: string;
}

export interface Proposal {
  version: number;
  digest: string;
  due: number;
  changes: Change[];
}

/** How far the node's clock is ahead of this device's. */
let ahead = 0;

export const now = (): number => Date.now() + ahead;

/** A call that is `idle` is the page's own, and does not keep the session alive. */
export async function call<T>(name: string, body: unknown = {}, idle = false): Promise<T> {
  const headers = { "content-type": "application/json", ...(idle ? { "tally-idle": "1" } : {}) };
  const answer = await fetch(`/api/${name}`, { method: "POST", headers, body: JSON.stringify(body) }).catch(() => null);
  if (!answer) throw new Refused({ reason: "NO_ANSWER", sentence: "", facts: {} });
  if (answer.ok) return answer.json();
  const isOurs = answer.headers.get("content-type") === "application/json";
  throw new Refused(
    isOurs ? await answer.json() : { reason: String(answer.status), sentence: await answer.text(), facts: {} },
  );
}

export async function hello(idle = false): Promise<Hello> {
  const answer = await call<Hello>("hello", {}, idle);
  ahead = answer.time - Date.now();
  return answer;
}

/** Calls until the node's index has all of its log. */
export async function indexed<T extends { behind: number }>(
  name: string,
  body: unknown,
  tell: (left: number) => void,
): Promise<T> {
  for (;;) {
    const answer = await call<T>(name, body);
    if (answer.behind === 0) return answer;
    tell(answer.behind);
  }
}
