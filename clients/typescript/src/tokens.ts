// Shows, lists, updates and deletes saved cards.

import { type Card, checkLogged, detailsOf, exactFields, tokenFields } from "./cards.js";
import { UsageError, WrongAnswer } from "./errors.js";
import type * as pb from "./gen/tally/v1/token_pb.js";
import { IntentAction } from "./gen/tally/v1/types_pb.js";
import type { Options } from "./intent.js";
import { LARGE_ATTEMPT_MS, LARGE_CALL_MS } from "./nodes.js";
import type { Call, Seed, Sender } from "./sender.js";
import { encodeFields, taggedHash } from "./wire.js";

/** The largest page that nodes return. */
const PAGE_MAX = 100;

/** A saved card. A deleted one has the state "shredded", and no details. */
export type TokenInfo = ReturnType<typeof infoOf>;

/** `next` is the value of `after` for the next page. It is empty on the last page. */
export type TokenPage = { tokens: TokenInfo[]; next: string };
export type PageOptions = Options & { after?: string; limit?: number };

/** An empty string removes a detail. `subject` must be the card's. Without `revision`, `showToken` reads it first. */
export type CardUpdate = Omit<Card, "number"> & { revision?: number };

type Listing = Call<pb.ListTokensResponse, TokenPage>;
type Deletion = Call<pb.DeleteTokenResponse, number>;

function infoOf(message?: pb.TokenInfo) {
  if (!message) throw new WrongAnswer("the result describes no card token");
  const { token, state, brand, bin, last4, subject, cardExpiry, revision, hasTransactionId } = message;
  // Nodes of 0.4.0 and earlier do not say.
  const optional: { hasTransactionId?: boolean } = { hasTransactionId };
  return { token, state, brand, bin, last4, subject, cardExpiry, revision, ...optional };
}

function required(name: string, text: string): string {
  if (typeof text !== "string" || !text) throw new UsageError(`\`${name}\` must be a string that is not empty`);
  return text;
}

const commitment = (subject: string, salt: Uint8Array) =>
  taggedHash("tally/v1/card", salt, "", required("subject", subject));

export function showCall(domain: string, token: string, { note = "" }: Options): Call<pb.GetTokenResponse, TokenInfo> {
  checkLogged({ domain, token: required("token", token), note });
  return {
    fields: tokenFields(domain, { action: IntentAction.SHOW_TOKEN, token }),
    send: (service, intent, call) => service.getToken({ intent }, call),
    read: (response) => infoOf(response.token),
  };
}

export function listCall(domain: string, subject: string, options: PageOptions, { salt }: Seed): Listing {
  const { after = "", limit = PAGE_MAX, note = "" } = options;
  checkLogged({ domain, after, note });
  if (!Number.isInteger(limit) || limit < 1 || limit > PAGE_MAX) throw new UsageError(`\`limit\` is 1 to ${PAGE_MAX}`);
  const body = encodeFields(commitment(subject, salt), after, limit);
  return {
    fields: exactFields(domain, IntentAction.SHOW_TOKEN, "list_tokens", body),
    send: (service, intent, call) => service.listTokens({ intent, salt, subject }, call),
    read: ({ tokens, next }) => ({ tokens: tokens.map(infoOf), next }),
  };
}

export async function updateCard(sender: Sender, domain: string, token: string, update: CardUpdate, options: Options) {
  checkLogged({ domain, token: required("token", token), note: options.note ?? "" });
  const { subject, details, hashed } = detailsOf(update);
  if (!details) throw new UsageError("an update needs at least one detail");
  let { revision } = update;
  if (revision === undefined) {
    if (options.requestId) throw new UsageError("`requestId` needs `revision`, because a repeat could read another");
    revision = (await sender.send(options, () => showCall(domain, token, options))).revision;
  }
  if (!Number.isSafeInteger(revision) || revision < 0) throw new UsageError("`revision` must be a whole number");
  return sender.send<pb.UpdateCardResponse, number>(options, ({ salt }) => {
    const body = encodeFields(token, revision, taggedHash("tally/v1/card-update", salt, ...hashed));
    return {
      fields: exactFields(domain, IntentAction.TOKENIZE, "update_card", body),
      send: (service, intent, call) => service.updateCard({ intent, salt, subject, details }, call),
      read: (response) => response.revision,
    };
  });
}

export function deleteCall(domain: string, token: string, { note = "" }: Options): Deletion {
  checkLogged({ domain, token: required("token", token), note });
  return {
    fields: tokenFields(domain, { action: IntentAction.DELETE_TOKEN, token }),
    send: (service, intent, call) => service.deleteToken({ intent }, call),
    read: ({ deleted }) => Number(deleted),
  };
}

export function deleteSubjectCall(domain: string, subject: string, { note = "" }: Options, { salt }: Seed): Deletion {
  checkLogged({ domain, note });
  return {
    fields: tokenFields(domain, { action: IntentAction.DELETE_TOKEN, subject: commitment(subject, salt) }),
    send: (service, intent, call) => service.deleteToken({ intent, salt, subject }, call),
    read: ({ deleted }) => Number(deleted),
    // Many cards can outlast one attempt. The next one continues the work.
    attemptMs: LARGE_ATTEMPT_MS,
    totalMs: LARGE_CALL_MS,
  };
}
