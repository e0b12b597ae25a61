// Sends a stored card to a payment processor.

import { randomBytes } from "node:crypto";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { checkLogged, exactFields } from "./cards.js";
import { parseArgument, UsageError, withRequestId } from "./errors.js";
import { ForwardRequestSchema, RepeatsCheck } from "./gen/tally/v1/forward_pb.js";
import { IntentAction } from "./gen/tally/v1/types_pb.js";
import { buildIntent, idBytes, type Options, type Signable } from "./intent.js";
import type { Nodes } from "./nodes.js";
import type { Profile } from "./profile.js";
import { checkRepeats } from "./repeats.js";
import { exposed, Secret } from "./secret.js";
import { SALT_BYTES, untilApproved } from "./sender.js";
import { encodeFields, taggedHash } from "./wire.js";
import { sortedEntries } from "./wrapping.js";

/** One attempt outlasts a node's 10 seconds to connect and 60 to wait. The total adds time to find the home node. */
const ATTEMPT_MS = 90_000;
const TOTAL_MS = 120_000;

/** The largest amount has 12 digits. */
const AMOUNT_LIMIT = 10 ** 12;

/** A request to insert a stored card into a route's request, and to send that to the route's processor. */
export interface Forward {
  domain: string;
  token: string;
  route: string;
  /** The amount in the currency's minor unit, such as cents. */
  amount?: number;
  currency?: string;
  /** The customer. The node refuses a card that belongs to another. */
  subject?: string;
  /** The values of the route's parameters. */
  values?: Record<string, string>;
  /** The ID of an earlier request, whose idempotency key the processor receives instead of this request's. It must be
   * a forward that the home node has sent, with the same token, route, amount and currency. */
  repeats?: string;
  /** Accepts `repeats` without that check, for use after a restore. A wrong ID then charges the card again. */
  skipRepeatsCheck?: boolean;
}

/** A signed forward. Store it until the outcome is known, because only these bytes can repeat it. */
export interface SignedForward {
  requestId: string;
  domain: string;
  /** Holds the values but no card data. Store `request.expose()`; `forward` accepts those bytes as they are. */
  request: Secret<Uint8Array>;
}

/** A `SignedForward`, possibly read back from storage. */
export type StoredForward = Omit<SignedForward, "request"> & { request: Uint8Array | Secret<Uint8Array> };

/** The processor's response (`ForwardResponse` in forward.proto). A status of 500 or above proves nothing. */
export interface Forwarded {
  requestId: string;
  rule: string;
  status: number;
  /** The fields that the route selects from the response. They may hold personal data. */
  fields: Secret<Record<string, string>>;
  withheld: string[];
  /** If set, the card may have been charged, whatever the status. Edition 4 throws `ForwardInDoubt` instead. */
  unreadable: string;
  idempotencyKey: string;
  /** Whether the request contained the CVV. Nodes of 0.4.0 and earlier do not say. */
  cvvSent?: boolean;
}

export function buildForward(profile: Profile, forward: Forward, options: Options): Signable<SignedForward> {
  const { domain, token, route, amount, currency = "", subject = "", repeats, skipRepeatsCheck = false } = forward;
  checkLogged({ domain, token, route, currency, note: options.note ?? "" });
  if (typeof subject !== "string") throw new UsageError("`subject` must be a string");
  if ((amount === undefined) !== (currency === ""))
    throw new UsageError("`amount` and `currency` must be given together");
  if (amount !== undefined && !(Number.isInteger(amount) && amount >= 0 && amount < AMOUNT_LIMIT)) {
    throw new UsageError("`amount` must be a whole number of the currency's minor unit, such as 1250 for 12.50 EUR");
  }
  if (typeof skipRepeatsCheck !== "boolean" || (skipRepeatsCheck && !repeats)) {
    throw new UsageError("`skipRepeatsCheck` must be a boolean, and needs `repeats`");
  }
  const salt = randomBytes(SALT_BYTES);
  const entries = sortedEntries("values", forward.values ?? {});
  const commitment = taggedHash("tally/v1/forward-values", salt, subject, ...entries.flat());
  const body = encodeFields(token, route, amount ?? 0, currency, commitment, repeats ? idBytes(repeats) : "");
  const intent = buildIntent(profile, exactFields(domain, IntentAction.REVEAL, "forward", body), options);
  const values = entries.map(([name, value]) => ({ name, value }));
  const request = create(ForwardRequestSchema, { salt, subject, values });
  if (repeats) request.repeatsCheck = skipRepeatsCheck ? RepeatsCheck.SKIPPED : RepeatsCheck.REQUIRED;
  return {
    message: intent.message,
    finish(signature) {
      request.intent = intent.finish(signature);
      return { requestId: intent.requestId, domain, request: new Secret(toBinary(ForwardRequestSchema, request)) };
    },
  };
}

export async function sendForward(nodes: Nodes, signed: StoredForward, options: Options): Promise<Forwarded> {
  const { requestId, domain } = signed;
  const bytes = exposed(signed.request);
  const { waitMs = 0, timeoutMs = TOTAL_MS } = options;
  if (!(bytes instanceof Uint8Array)) {
    throw new UsageError(
      "`forward` takes the result of `signForward`; to store that, save the bytes of `request.expose()`",
    );
  }
  const request = parseArgument("`request` is not a signed forward", () => fromBinary(ForwardRequestSchema, bytes));
  await withRequestId(requestId, () => checkRepeats(nodes, request));
  const attempt = () => nodes.call(domain, (service, call) => service.forward(request, call), timeoutMs, ATTEMPT_MS);
  const response = await withRequestId(requestId, () => untilApproved(waitMs, attempt));
  const { rule, status, withheld, unreadable, idempotencyKey, cvvSent } = response;
  const fields = new Secret(Object.fromEntries(response.fields.map(({ name, value }) => [name, value])));
  return { requestId, rule, status, fields, withheld, unreadable, idempotencyKey, cvvSent };
}
