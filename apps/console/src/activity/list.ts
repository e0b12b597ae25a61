// The "Activity" screen: searches requests and exports them as CSV.

import { type ActivityEntry, type Coverage, callWhenIndexed, type PriceList } from "../api.js";
import { gapNotice, gaps } from "../coverage.js";
import { type Child, download, fill, h, StatusArea } from "../dom.js";
import { formatTime, language, t } from "../i18n.js";
import { empty, hint, loading, tabs } from "../ui.js";
import { type Choices, FilterForm, type Filters, KINDS, type Kind, linkToActivity, toNodeFilter } from "./filters.js";
import { activityTable } from "./rows.js";
import { count } from "./words.js";

interface SearchPage {
  entries: ActivityEntry[];
  next: string;
  behind: number;
  coverage: Coverage;
  prices: PriceList | null;
}

/** One search and its results. A newer search replaces the whole element, so a late answer cannot overwrite it. */
class Search {
  private readonly status = new StatusArea();
  private readonly total = h("span", { class: "soft", "aria-live": "polite" });
  private readonly buttons = h("span", "buttons");
  private readonly body = h("div", "", loading());
  readonly element = h("div", "", h("div", "result-head", this.total, this.buttons), this.status.element, this.body);

  constructor(
    private readonly kind: Kind,
    private readonly filters: Filters,
    private readonly form: FilterForm,
  ) {}

  private get isFiltered(): boolean {
    return Object.keys(this.filters).length > 0;
  }

  /** `alongside` is other work that the screen waits for. */
  start(alongside?: Promise<unknown>): void {
    if (this.isFiltered)
      this.buttons.append(this.status.button(t("activityClear"), "small", async () => this.form.clear()));
    const work = async () => {
      const [page] = await Promise.all([this.fetch<SearchPage>("search", ""), alongside]);
      if (page.entries.length === 0) return this.showNothing(page);
      this.buttons.append(this.status.button(t("csv"), "small", () => this.exportCsv()));
      this.show(page);
    };
    void this.status.run(work).then(() => this.body.querySelector(".loading")?.remove());
  }

  private async fetch<T extends { behind: number }>(call: string, after: string, kind = this.kind): Promise<T> {
    const body = { filter: toNodeFilter(kind, this.filters), after, language };
    const result = await callWhenIndexed<T>(call, body, (left) => this.status.show("soft", t("indexing", count(left))));
    fill(this.status.element);
    return result;
  }

  private show(page: SearchPage, earlier?: SearchPage): void {
    const all = [...(earlier?.entries ?? []), ...page.entries];
    const prices = page.prices && { ...page.prices, listed: { ...earlier?.prices?.listed, ...page.prices.listed } };
    const more = async () => {
      this.show(await this.fetch("search", page.next), { ...page, entries: all, prices });
      // The button that had the focus is gone.
      const links = this.body.querySelectorAll<HTMLElement>("[data-step]");
      links[Math.min(all.length, links.length - 1)]?.focus();
    };
    fill(this.total, t(page.next ? "foundMore" : "found", count(all.length)));
    const moreButton = page.next && h("div", "row more", this.status.button(t("more"), "", more));
    // A list that continues ends at its oldest request, so earlier gaps do not matter yet.
    const missing = gapNotice(gaps(page.coverage, page.next ? all.at(-1)?.time : 0));
    fill(this.body, missing, h("div", "card", activityTable(this.kind, all, prices), moreButton), this.remarks(page));
  }

  private async showNothing(page: SearchPage): Promise<void> {
    const elsewhere: Child[] = [];
    for (const kind of KINDS.filter((kind) => kind !== this.kind && this.isFiltered)) {
      if ((await this.fetch<SearchPage>("search", "", kind)).entries.length === 0) continue;
      const label = t("activityMatchesIn", t(`activity ${kind}`));
      elsewhere.push(h("p", "", h("a", { href: linkToActivity(kind, this.filters) }, label)));
    }
    const advice = elsewhere.length > 0 ? elsewhere : t(this.isFiltered ? "activityWiden" : "activityWhoSees");
    fill(this.total, t("found", 0));
    fill(
      this.body,
      gapNotice(gaps(page.coverage)),
      h("div", "card", empty(t(this.isFiltered ? "nothingFound" : "activityNone"), advice)),
      this.remarks(page),
    );
  }

  private remarks({ coverage, prices }: SearchPage): Child {
    return [
      hint(t(`activity remark ${this.kind}`)),
      this.kind === "payment" && prices && hint(t("pricesOf", prices.date)),
      coverage.retained_from !== null && hint(t("completeSince", formatTime(coverage.retained_from))),
      hint(t("oneLog")),
    ];
  }

  private async exportCsv(): Promise<void> {
    const parts: string[] = [];
    let after = "";
    do {
      const part = await this.fetch<{ csv: string; next: string; behind: number }>("csv", after);
      parts.push(part.csv);
      after = part.next;
    } while (after);
    download("tally-activity.csv", "text/csv", parts);
  }
}

export function activity(queryText: string): Child {
  const query = new URLSearchParams(queryText);
  const kind = KINDS.find((kind) => kind === query.get("kind")) ?? "payment";
  const kinds = h("div", "");
  const results = h("div", "");
  const search = (alongside?: Promise<unknown>): Filters => {
    const filters = form.read();
    const tab = (to: Kind) => ({
      href: linkToActivity(to, filters),
      label: t(`activity ${to}`),
      isCurrent: to === kind,
    });
    const current = new Search(kind, filters, form);
    fill(kinds, tabs(KINDS.map(tab)));
    fill(results, current.element);
    current.start(alongside);
    return filters;
  };
  const form: FilterForm = new FilterForm(kind, query, () =>
    history.replaceState(null, "", linkToActivity(kind, search())),
  );
  search(callWhenIndexed<Choices>("choices", {}, () => {}).then((choices) => form.offer(choices)));
  return [kinds, form.element, results];
}
