// "Waiting for me", and approving: one request or a list, at one page or several.

import { call, type Fault, type Pending, type Session, type Story } from "./api.js";
import { fromBase64, toBase64, utf8 } from "./bytes.js";
import { type Child, checkbox, fill, h, Outcome, redraw, tick } from "./dom.js";
import { challengeOf, LIST_MAX, send, sign, type Touch } from "./passkey.js";
import { shown, together } from "./payment.js";
import { APPROVAL, verdict } from "./statements.js";
import { fault, list, t } from "./words.js";

/** What one page hands to the next, in the fragment of a link. It is no secret, and alone approves nothing. */
interface Handed {
  requests: [string, string][];
  touch: Touch;
}

export const linkTo = ({ tenant, id }: { tenant: string; id: string }): string => `#request/${tenant}/${id}`;

const signed = ([, clientData]: Touch["assertions"][number]): { origin: string; challenge: string } =>
  JSON.parse(new TextDecoder().decode(fromBase64(clientData)));

/** Approves with one touch. While pages are missing, it shows the way to them instead. */
export async function approve(session: Session, requests: Pending[], outcome: Outcome, before?: Touch): Promise<void> {
  const payloads = await Promise.all(requests.map((request) => verdict(session, request)));
  const touch = await sign(session, APPROVAL, payloads, before && [before.credential]);
  touch.assertions.unshift(...(before?.assertions ?? []));
  if (touch.assertions.length < session.me.pages_needed) {
    const handed: Handed = { requests: requests.map(({ tenant, id }) => [tenant, id]), touch };
    const left = Object.entries(session.me.pages).filter(
      ([, page]) => !touch.assertions.some((one) => signed(one).origin === page),
    );
    const link = ([node, page]: [string, string]) =>
      h(
        "a",
        { class: "button", href: `${page}/#confirm/${toBase64(utf8(JSON.stringify(handed)))}` },
        t("confirmAt", node),
      );
    return outcome.say("warn", t("anotherPage"), h("div", "row", left.map(link)));
  }
  const { faults } = await send<{ faults: (Fault | null)[] }>("say", payloads, touch);
  const refused = requests.flatMap((request, place) =>
    faults[place] ? [[together([request]), fault(faults[place])].join(" ")] : [],
  );
  if (refused.length > 0)
    return outcome.say(
      "bad",
      t("approvedOf", requests.length - refused.length, requests.length),
      refused.map((why) => h("p", "", why)),
    );
  const [only] = requests.length === 1 ? requests : [];
  history.pushState(null, "", only ? linkTo(only) : "#waiting");
  redraw(only ? t("youApproved") : t("approvedOf", requests.length, requests.length));
}

export async function waiting(session: Session, main: HTMLElement, idle: boolean): Promise<Child> {
  type Answer = { requests: Pending[]; drafts: { version: number; signed_by: string[] }[] };
  const { requests, drafts } = await call<Answer>("waiting", {}, idle);
  const unsigned = drafts
    .filter(({ signed_by }) => !signed_by.includes(session.me.person))
    .map(({ version, signed_by }) =>
      h("p", "card", h("a", { href: "#rules" }, t("keptDraft", version, list(signed_by) || "–"))),
    );
  const [mine, others] = [true, false].map((open) =>
    requests.filter(({ approved }) => approved.includes(session.me.person) !== open),
  );
  const chosen = new Set<Pending>();
  const [outcome, bar] = [new Outcome(), h("div", "row")];
  const choose = (request: Pending, is: boolean) => {
    if (is) chosen.add(request);
    else chosen.delete(request);
    main.toggleAttribute("data-in-use", chosen.size > 0);
    const all = outcome.button(t("approveChosen", chosen.size, together([...chosen])), "primary", () =>
      approve(session, [...chosen], outcome),
    );
    fill(bar, chosen.size > LIST_MAX ? h("p", "warn", t("listMax", LIST_MAX)) : chosen.size > 0 && all);
  };
  const card = (request: Pending) => {
    const [own, box] = [new Outcome(), checkbox()];
    box.onchange = () => choose(request, box.checked);
    const actions = request.words
      ? [
          own.button(t("approve"), "primary", () => approve(session, [request], own)),
          h("a", { class: "button", href: linkTo(request) }, t("rejectOrMore")),
          requests.length > 1 && tick(t("withOthers"), box),
        ]
      : h("a", { class: "button", href: linkTo(request) }, t("readWhole"));
    return h("article", "card", shown(request, linkTo(request)), h("div", "row", actions), own.element);
  };
  return [
    unsigned,
    mine?.length ? mine.map(card) : unsigned.length === 0 && h("p", "card", t("nothingWaits")),
    bar,
    outcome.element,
    others?.length
      ? [
          h("h2", "", t("waitsForOthers")),
          others.map((request) => h("article", "card", shown(request, linkTo(request)))),
        ]
      : null,
  ];
}

/** The second page: it shows the requests as its own node has them, and takes from the link only their names. */
export async function confirm(session: Session, fragment: string): Promise<Child> {
  const { requests: names, touch }: Handed = JSON.parse(new TextDecoder().decode(fromBase64(fragment)));
  const requests: Pending[] = [];
  for (const [tenant, id] of names.slice(0, LIST_MAX)) {
    const { pending } = await call<Story>("request", { tenant, id });
    if (!pending) return h("p", "warn", t("NOT_WAITING"));
    requests.push(pending);
  }
  const challenge = toBase64(
    await challengeOf(APPROVAL, await Promise.all(requests.map((request) => verdict(session, request)))),
  );
  const isSame = touch.assertions.every((one) => signed(one).challenge === challenge);
  const outcome = new Outcome();
  return [
    h("p", isSame ? "warn" : "bad", t(isSame ? "readAgain" : "pagesDiffer")),
    requests.map((request) => h("article", "card", shown(request))),
    isSame && outcome.button(t("approve"), "primary", () => approve(session, requests, outcome, touch)),
    outcome.element,
  ];
}
