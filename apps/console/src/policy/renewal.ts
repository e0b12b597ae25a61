// The form that renews the active bundle, now or from a later date.

import { call, now, type Session } from "../api.js";
import { type Child, field, h, redraw, StatusArea } from "../dom.js";
import { formatTime, t } from "../i18n.js";
import { sign } from "../passkey.js";
import { BUNDLE, bundle, type Header } from "../payloads.js";
import { hint } from "../ui.js";
import { fetchActiveFiles } from "./draft.js";

type Prepared = { pending: number } | (Omit<Header, "previous"> & { file: string });

interface Signed {
  proposed?: string;
  checked?: { signed_by: string[] };
}

/** Renewal is the main action of the screen only in the last week. */
const URGENT_MS = 7 * 86_400_000;

const VERSION = /^(\s*["']?version["']?\s*=\s*)[^\s#]+/m;

export function renewalForm(session: Session, activeDigest: string, expires: number): Child {
  const { me } = session;
  if (!me.admin) return hint(t("renewalByAdmins"));
  const statusArea = new StatusArea();
  const start = h("input", { type: "date" });
  const renew = async () => {
    const prepared = await call<Prepared>("renewal", { start: start.value ? start.valueAsNumber : null });
    if ("pending" in prepared) return statusArea.show("warn", t("renewalPending", prepared.pending));
    const { version, file, not_before, not_after } = prepared;
    // Encode the active files here, so that the signature cannot cover a change that the prepared bundle hides.
    const active = await fetchActiveFiles();
    const settings = (active["bundle.toml"] ?? "").replace(VERSION, (_, key) => `${key}${version}`);
    const files = { ...active, "bundle.toml": settings };
    const payload = bundle(session, { ...prepared, previous: activeDigest }, files);
    const period = t("renewalPeriod", formatTime(not_before), formatTime(not_after));
    statusArea.show("soft", period);
    const ids = me.passkeys.filter(({ admin }) => admin).map(({ id }) => id);
    const touch = await sign(session, BUNDLE, [payload], ids);
    const { proposed, checked } = await call<Signed>("sign", { file, touch });
    if (proposed === "ready") return statusArea.show("warn", t("renewalLacksVotes", version));
    const unfinished = checked?.signed_by.includes(me.person) ? "youSigned" : "signElsewhere";
    const finished = proposed === "active" ? "nowActive" : "nowProposed";
    redraw(`${t(proposed ? finished : unfinished, version)}${t("sentenceGap")}${period}`);
  };
  const form = statusArea.form(
    [field(t("renewalStart"), start)],
    t("renewButton"),
    expires - now() < URGENT_MS ? "primary" : "",
    renew,
  );
  return h("div", "", form, hint(t("renewalHelp")), statusArea.element);
}
