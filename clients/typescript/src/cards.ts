// Tokenizes and reveals cards, and signs tickets for the card form.

import { randomBytes } from "node:crypto";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { UsageError, WrongAnswer } from "./errors.js";
import { CARD_RANGES } from "./gen/card-ranges.js";
import { type RevealResponse, TokenCallBodySchema, type TokenizeResponse } from "./gen/tally/v1/token_pb.js";
import { IntentAction, IntentKind, KeyPurpose } from "./gen/tally/v1/types_pb.js";
import { type Options, preAuthentication, type Signable } from "./intent.js";
import { exposed, Secret } from "./secret.js";
import type { Call, Seed } from "./sender.js";
import { base64url, encodeFields, hex, taggedHash } from "./wire.js";

const TICKET_TYPE = "application/vnd.tally.ticket.v1+json";

/** The longest life of a ticket that the collector accepts, and the size of its ID. */
const TICKET_MS = 30 * 60_000;
const TICKET_ID_BYTES = 16;

/** Nodes do not search text for cards of 12 digits, which look like parts of UUIDs. */
const TEXT_DIGITS_MIN = 13;
const PREFIX_ADVICE = "Write any other number directly after a letter and without separators, as in c1234";

/** The forms of a revealed number: their values in `TokenCallBody.form`, and what the result must look like. */
const FORMS = {
  full: { form: 1, pattern: /^\d{12,19}$/ },
  masked: { form: 2, pattern: /^\*{8,15}\d{4}$/ },
  "bin-last4": { form: 3, pattern: /^(?=.{12,19}$)\d{4,8}\*{4,}\d{4}$/ },
};

/** Which fields the card form asks for. With `token`, it asks only for the CVV of that saved card. With
 * `keepDetails`, a card that is already saved gets only its CVV, so that a typo cannot replace its other details. */
export type TicketOptions = { holder?: Requirement; cvv?: Requirement; token?: string; keepDetails?: boolean };
type Requirement = "required" | "optional" | "none";

/** A card to store. `expiry` is YYYY-MM. `subject` identifies the customer. */
export interface Card {
  number: string | Secret<string>;
  subject?: string;
  expiry?: string;
  holder?: string | Secret<string>;
  transactionId?: string | Secret<string>;
  transactionLinkId?: string | Secret<string>;
  cvv?: string | Secret<string>;
}

export interface Tokenized {
  requestId: string;
  rule: string;
  token: string;
  /** False if the card already had this token. Its details then stay as they were. */
  created: boolean;
}

export interface RevealParams {
  token: string;
  form: keyof typeof FORMS;
  /** The reason for the reveal, as the policy names it, such as "refund". */
  purpose: string;
}

export interface Revealed {
  requestId: string;
  rule: string;
  /** The card number, with `*` for each hidden digit. */
  number: Secret<string>;
  /** The stored details, if the whole number is revealed. */
  details: Secret<{ expiry?: string; holder?: string; transactionId?: string; transactionLinkId?: string }>;
}

const digitsOf = (text: string) => text.replace(/[ -]/g, "");

/** Card tokens that have only digits fail the Luhn check. */
function isCardNumber(text: string): boolean {
  const digits = digitsOf(text);
  if (!/^\d{12,19}$/.test(digits)) return false;
  const terms = [...digits].reverse().map((digit, index) => Number(digit) * (1 + (index % 2)));
  return terms.reduce((sum, term) => sum + (term > 9 ? term - 9 : term), 0) % 10 === 0;
}

/** Whether nodes take the whole text for a card number. They also search within a text. */
function nodesRefuse(text: string): boolean {
  if (!isCardNumber(text) || !/^(\d+|\d{2,6}([ -]\d{2,6})+)$/.test(text.trim())) return false;
  const digits = digitsOf(text);
  const prefix = Number(digits.slice(0, 6));
  for (const [first, last, shortest, longest] of CARD_RANGES) {
    if (prefix < first || prefix > last) continue;
    return Math.max(shortest, TEXT_DIGITS_MIN) <= digits.length && digits.length <= longest;
  }
  return false;
}

/** An intent stays in the audit log, so a card number that is passed by mistake must not get into it. */
export function checkLogged(texts: Record<string, string>): void {
  for (const [name, text] of Object.entries(texts)) {
    if (typeof text !== "string") throw new UsageError(`\`${name}\` must be a string`);
    if (nodesRefuse(text)) throw new UsageError(`\`${name}\` looks like a card number. ${PREFIX_ADVICE}`);
  }
}

/** Returns the subject and the details as they are sent, and as the fields of a commitment. */
export function detailsOf(card: Omit<Card, "number">) {
  const { subject = "", expiry } = card;
  const holder = exposed(card.holder);
  const transactionId = exposed(card.transactionId);
  const transactionLinkId = exposed(card.transactionLinkId);
  const cvv = exposed(card.cvv);
  const ordered = { expiry, holder, transaction_id: transactionId, transaction_link_id: transactionLinkId, cvv };
  const present = Object.entries(ordered).filter(([, text]) => text !== undefined);
  const hashed = [subject, ...present.flat()];
  if (!hashed.every((text) => typeof text === "string")) throw new UsageError("a subject and details are strings");
  const details = { expiry, holder, transactionId, transactionLinkId, cvv: cvv === undefined ? cvv : Buffer.from(cvv) };
  return { subject, details: present.length > 0 ? details : undefined, hashed };
}

export function tokenFields(domain: string, body: MessageInitShape<typeof TokenCallBodySchema>) {
  const content = toBinary(TokenCallBodySchema, create(TokenCallBodySchema, body));
  return { action: body.action, key: domain, kind: IntentKind.TOKEN_CALL, content, purpose: KeyPurpose.TOKENIZE };
}

export function exactFields(key: string, action: IntentAction, name: string, body: Uint8Array) {
  return { action, key, kind: IntentKind.KEY_END, purpose: KeyPurpose.TOKENIZE, content: encodeFields(name, body) };
}

export function tokenizeCall(
  domain: string,
  card: Card,
  { note = "" }: Options,
  { salt }: Seed,
): Call<TokenizeResponse, Tokenized> {
  checkLogged({ domain, note });
  const number = exposed(card.number);
  if (typeof number !== "string") throw new UsageError("a card is an object with a `number`; its fields are strings");
  const { subject, details, hashed } = detailsOf(card);
  const commitment = taggedHash(details ? "tally/v1/card-details" : "tally/v1/card", salt, number, ...hashed);
  return {
    fields: tokenFields(domain, { action: IntentAction.TOKENIZE, card: commitment }),
    send: (service, intent, call) =>
      service.tokenize({ intent, salt, card: Buffer.from(number), subject, details }, call),
    read({ token, created, rule }, requestId) {
      if (!/^[\w-]{12,64}$/.test(token) || isCardNumber(token) || digitsOf(token).includes(digitsOf(number))) {
        throw new WrongAnswer("the result is not a card token");
      }
      return { requestId, rule, token, created };
    },
  };
}

export function revealCall(
  domain: string,
  params: RevealParams,
  { note = "" }: Options,
): Call<RevealResponse, Revealed> {
  const { token, purpose } = params;
  checkLogged({ domain, token, purpose, note });
  if (!Object.hasOwn(FORMS, params.form)) throw new UsageError('`form` must be "full", "masked" or "bin-last4"');
  const { form, pattern } = FORMS[params.form];
  return {
    fields: tokenFields(domain, { action: IntentAction.REVEAL, purpose, token, form }),
    send: (service, intent, call) => service.reveal({ intent }, call),
    read({ value, details, rule }, requestId) {
      const number = new TextDecoder().decode(value);
      if (!pattern.test(number) || (params.form === "full" && !isCardNumber(number))) {
        throw new WrongAnswer(`the result is not a card number in the form "${params.form}"`);
      }
      const { expiry, holder, transactionId, transactionLinkId } = details ?? {};
      const stored = new Secret({ expiry, holder, transactionId, transactionLinkId });
      return { requestId, rule, number: new Secret(number), details: stored };
    },
  };
}

export function buildTicket(
  audience: string,
  domain: string,
  subject: string,
  returnUrl?: string,
  { holder, cvv, token, keepDetails }: TicketOptions = {},
): Signable<string> {
  checkLogged({ domain, subject });
  if (![domain, subject].every((name) => /^[\w.-]{1,64}$/.test(name))) {
    throw new UsageError("a domain or subject has 1 to 64 letters, digits and `._-`");
  }
  // No node sees a ticket, so only the customer would learn that a prefix such as "c-" does not help.
  for (const part of subject.split(/[._-]/)) checkLogged({ subject: part });
  const ticket = {
    id: hex(randomBytes(TICKET_ID_BYTES)),
    audience,
    domain,
    subject,
    expires_at_ms: Date.now() + TICKET_MS,
    keep_details: keepDetails || undefined,
  };
  const payload = Buffer.from(JSON.stringify({ ...ticket, return_url: returnUrl || undefined, holder, cvv, token }));
  return {
    message: preAuthentication(TICKET_TYPE, payload),
    finish: (signature) => [payload, signature].map(base64url).join("."),
  };
}
