// Token domains with their keys, routes and forwards. The node sends this screen no card number and no card token.

import { linkToActivity } from "../activity/filters.js";
import { call, type Session } from "../api.js";
import { type Child, h, userText } from "../dom.js";
import { formatError, groupDigits, t } from "../i18n.js";
import { backupAdvice, backupBadge, consoleLink } from "../keys/backups.js";
import { PagedList } from "../keys/paged.js";
import { withCode } from "../keys/words.js";
import { badge, card, empty, hint, notice, type Tone } from "../ui.js";
import { forwardsInDoubt, latestForwards, routesTable } from "./forwards.js";
import type { Domain, DomainList, Forwards, RouteForwards, Stored } from "./model.js";
import { keysTable } from "./rotation.js";

const STATE_TONES = { pending: "info", active: "good", suspended: "warn", deleted: "plain" } satisfies Record<
  string,
  Tone
>;

/** `forwards` is a message if the search index has failed. The rest of the screen does not need the index. */
type Page = DomainList & { forwards: Forwards | string };

function stateBadges({ state, is_frozen }: Domain): Child {
  const isFrozen = is_frozen && state !== "deleted";
  const isShown = state !== null && !(isFrozen && state === "active");
  return [
    isShown && [" ", badge(STATE_TONES[state], t(`cardState ${state}`))],
    isFrozen && [" ", badge("bad", t("keyState frozen"))],
  ];
}

const fact = (label: string, ...value: Child[]): HTMLElement =>
  h("div", "", h("dt", "hint", label), h("dd", "", value));

function facts({ home, tenant, backup }: Domain, { cards, mode, reuse }: Stored): Child {
  const count = cards === null ? t("cardsNotCounted") : h("span", "amount", groupDigits(String(cards)));
  return h(
    "dl",
    "domain-facts",
    fact(t("cardsStored"), count, hint(t(`cardReuse ${reuse}`))),
    fact(t("cardsMode"), t(`cardMode ${mode}`), hint(t(`cardModeHelp ${mode}`))),
    fact(t("cardsHome"), home, hint(userText(t("cardsOfTenant", tenant)))),
    backup && fact(t("keysBackup"), backupBadge(backup), backupAdvice(backup, home, null, "cards")),
  );
}

function elsewhere({ home, home_url, is_home_reachable, backup }: Domain): Child {
  return [
    notice("info", t("cardsElsewhere", home), home_url && [" ", consoleLink(home, home_url, "cards")]),
    !is_home_reachable && notice("bad", t("cardsHomeAway", home)),
    backup === "no_recovery_key" && h("div", "", backupBadge(backup), backupAdvice(backup, home, null, "cards")),
  ];
}

function domainCard(domain: Domain, forwards: RouteForwards[] | null, thisNode: string): HTMLElement {
  const { name, home, stored } = domain;
  // Forwards are listed under Payments. A domain without any has at least the request that created it.
  const kind = forwards?.some(({ counts }) => counts.length > 0) ? "payment" : "admin";
  const activity = h("a", { href: linkToActivity(kind, { key: name }) }, t("keysActivity"));
  return card(
    [[userText(name), stateBadges(domain)], activity],
    forwards && forwardsInDoubt(domain, forwards),
    home !== thisNode && elsewhere(domain),
    stored && [facts(domain, stored), keysTable(stored)],
    h("h3", "", t("cardsRoutes")),
    routesTable(domain, forwards),
    forwards && latestForwards(domain, forwards),
  );
}

function domainCards({ domains, forwards }: Page, thisNode: string): Child {
  if (domains.length === 0) return h("div", "card", empty(t("cardsNoMatch")));
  const ofDomain = ({ name, home }: Domain) =>
    home === thisNode && typeof forwards !== "string" ? forwards.routes.filter(({ domain }) => domain === name) : null;
  return [
    typeof forwards === "string"
      ? notice("warn", t("cardsForwardsFailed", forwards))
      : forwards.behind > 0 && notice("warn", t("cardsIndexing")),
    domains.map((domain) => domainCard(domain, ofDomain(domain), thisNode)),
  ];
}

export async function cards(session: Session): Promise<Child> {
  const position = { search: "", offset: 0 };
  const fetchPage = async (): Promise<Page> => {
    const [list, forwards] = await Promise.all([
      call<DomainList>("cards", position),
      call<Forwards>("forwards", position).catch(formatError),
    ]);
    return { ...list, forwards };
  };
  const first = await fetchPage();
  if (first.matches === 0) return h("div", "card", empty(t("cardsNone"), withCode(t("cardsNoneAdvice"))));
  const list = new PagedList(position, fetchPage, (page) => domainCards(page, session.node));
  return [
    h("p", "soft cards-intro", t("cardsIntro")),
    first.matches > first.page_size && list.form(t("cardsSearch")),
    list.show(first),
  ];
}
