// The dialog that freezes a key or the whole cluster.

import { call, type Session } from "../api.js";
import { type Child, field, fill, h, redraw, StatusArea } from "../dom.js";
import { formatError, formatList, t } from "../i18n.js";
import { send, sign } from "../passkey.js";
import { freeze, INTENT } from "../payloads.js";
import { withUnnotified } from "../stop-form.js";
import { hint, notice } from "../ui.js";
import { type Authority, IntentFields, openDialog, signingForm, usableClients, whoCan } from "./dialog.js";
import { scopeName } from "./health.js";

/** The first keys that match a search, and the number of all matches. */
interface Matches {
  keys: { name: string; tenant: string }[];
  count: number;
}

/** What the nodes without the freeze can still use. Unless the report is `complete`, there may be more. */
interface Unstopped {
  names: string[];
  has_hidden: boolean;
  complete: boolean;
}

interface Frozen {
  not_told: string[];
  unstopped: Unstopped;
}

/** Typing pauses for this long before a search, so that a word costs one call. */
const SEARCH_DELAY_MS = 150;

/** Empty if the freeze is known to stop everything in its scope. */
function warnings({ names, has_hidden, complete }: Unstopped): string[] {
  const usable = has_hidden ? [...names, t("opsHiddenKeys")] : names;
  return [
    ...(usable.length > 0 ? [t("opsNotStopped", formatList(usable))] : []),
    ...(complete ? [] : [t("opsStopNotKnown")]),
  ];
}

function confirmation(session: Session, key: string, authority: Authority): Child {
  const [first, ...others] = usableClients(authority);
  if (!first) return whoCan(session, authority, "Freeze");
  const fields = new IntentFields(session, [first, ...others]);
  const status = new StatusArea();
  const submit = async () => {
    const payloads = [freeze(session, fields.client, key, fields.note)];
    const { not_told, unstopped } = await send<Frozen>("stop", payloads, await sign(session, INTENT, payloads));
    const problems = warnings(unstopped);
    if (problems.length > 0) status.show("bad", withUnnotified(problems.join(t("sentenceGap")), not_told));
    else redraw(withUnnotified(t("youFroze"), not_told));
  };
  return [
    notice("warn", key ? t("opsFreezeKeyEffect", key) : t("opsFreezeAllEffect")),
    h("p", "", t("opsFreezeAfter")),
    signingForm(status, [fields.render()], t("opsFreezeScope", scopeName(key)), "danger", submit),
  ];
}

export function openFreezeDialog(session: Session): void {
  const body = openDialog(t("opsFreezeTitle"));
  const status = new StatusArea();
  const results = h("div", { class: "key-choices", "aria-live": "polite" });
  const search = h("input", { type: "search", autocomplete: "off", autocapitalize: "off", spellcheck: "false" });
  const choose = async (key: string) => {
    const authority = await call<Authority>("freezers", { key });
    // The heading takes the focus, so that a second Enter cannot freeze before the user has read the effect.
    const heading = h("h3", { tabindex: "-1" }, t("opsFreezeQuestion", scopeName(key)));
    fill(body, heading, confirmation(session, key, authority));
    heading.focus();
  };
  const choice = ({ name, tenant }: Matches["keys"][number]) => {
    const button = status.button(name, "", () => choose(name));
    button.append(h("span", "soft hint", tenant));
    return button;
  };
  const isExact = (name: string) => Number(name.toLowerCase() === search.value.trim().toLowerCase());
  const exactMatchFirst = (a: { name: string }, b: { name: string }) =>
    isExact(b.name) - isExact(a.name) || a.name.localeCompare(b.name);
  const render = ({ keys, count }: Matches): Child => [
    [...keys].sort(exactMatchFirst).map(choice),
    count === 0 && hint(t("opsNoKeyMatches")),
    count > keys.length && hint(t("opsMoreKeys", count - keys.length)),
  ];
  const find = async () => {
    const text = search.value;
    const found = await call<Matches>("freezable", { text }).then(render, (error) => notice("bad", formatError(error)));
    if (text === search.value) fill(results, found);
  };
  let timer = 0;
  search.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(find, SEARCH_DELAY_MS);
  };
  const wholeCluster = status.button(t("opsChooseCluster"), "", () => choose(""));
  fill(body, field(t("opsFindKey"), search), results, h("div", "row", wholeCluster), status.element);
  search.focus();
  void find();
}
