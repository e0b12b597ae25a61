// The words and badges for a key's type and state.

import { type Child, code } from "../dom.js";
import { chainName } from "../format.js";
import { t } from "../i18n.js";
import { badge, type Tone } from "../ui.js";
import type { Address, Key } from "./model.js";

const SCHEMES: Record<string, string> = {
  "ecdsa-secp256k1": "ECDSA secp256k1",
  "ecdsa-p256": "ECDSA P-256",
  "ecdsa-p384": "ECDSA P-384",
  "schnorr-secp256k1-taproot": "Schnorr (Taproot)",
  ed25519: "Ed25519",
  "rsa-2048": "RSA-2048 PSS",
  "rsa-2048-pkcs1": "RSA-2048 PKCS #1",
  "rsa-3072": "RSA-3072 PSS",
  "rsa-3072-pkcs1": "RSA-3072 PKCS #1",
  "rsa-4096": "RSA-4096 PSS",
  "rsa-4096-pkcs1": "RSA-4096 PKCS #1",
};

const STATE_TONES = {
  active: "good",
  frozen: "bad",
  pending: "info",
  open: "warn",
  "other-key": "bad",
  retired: "plain",
  destroying: "plain",
  destroyed: "plain",
} satisfies Record<string, Tone>;

/** Shows the parts of a translated text that are between backticks as code. Not for users' text. */
export const withCode = (text: string): Child => text.split("`").map((part, index) => (index % 2 ? code(part) : part));

export const schemeName = ({ scheme }: { scheme: string }): string => SCHEMES[scheme] ?? scheme.toUpperCase();

export const typeName = (key: Key): string =>
  key.threshold
    ? t("keysThreshold", ...key.threshold)
    : t(key.kind === "kek" ? "keysKek" : "keysInHsm", key.home ?? "");

/** An unfinished ceremony takes precedence over a freeze, because lifting the freeze would not let the key sign. */
export function stateOf({ state, ceremony }: Key): keyof typeof STATE_TONES {
  const isHeldBack = (state === "active" || state === "frozen") && ceremony !== null && ceremony !== "closed";
  return isHeldBack ? ceremony : state;
}

export const stateBadge = (key: Key): HTMLElement => badge(STATE_TONES[stateOf(key)], t(`keyState ${stateOf(key)}`));

/** Whether funds that the key receives can be spent, at least after a freeze is lifted. */
export const mayBeFunded = (key: Key): boolean => ["active", "frozen"].includes(stateOf(key));

export const networkName = ({ chain }: Address): string => (chain === "eip155" ? t("keysEvmChains") : chainName(chain));
