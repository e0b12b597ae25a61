// The filters of the "Activity" screen. They are kept in the URL, so that a link or the Back button restores a search.

import { dropdown, field, h } from "../dom.js";
import { chainName } from "../format.js";
import { t } from "../i18n.js";
import { assetName, stateName } from "./words.js";

export const KINDS = ["payment", "admin", "other"] as const;

export type Kind = (typeof KINDS)[number];

const NAMES = ["text", "key", "chain", "asset", "state", "dates", "since", "until", "least", "most"] as const;

type Name = (typeof NAMES)[number];

/** The fields that are set, as the URL has them. */
export type Filters = Partial<Record<Name, string>>;

const ONLY_FOR_PAYMENTS: Name[] = ["chain", "asset", "dates", "least", "most"];

const NOT_CARRIED_OUT = ["refused", "rejected", "cancelled", "expired", "failed"];

const STATES: Record<Kind, string[]> = {
  payment: ["waiting", "signed", "sent", "final", "unpaid", ...NOT_CARRIED_OUT, "permitted"],
  admin: ["waiting", "permitted", ...NOT_CARRIED_OUT],
  other: ["waiting", "signed", "permitted", ...NOT_CARRIED_OUT],
};

/** The values that occur in the requests that the user may see. */
export interface Choices {
  keys: string[];
  chains: string[];
  assets: string[];
  behind: number;
}

const namesFor = (kind: Kind): Name[] =>
  NAMES.filter((name) => kind === "payment" || !ONLY_FOR_PAYMENTS.includes(name));

export function linkToActivity(kind: Kind, filters: Filters): string {
  const pairs = namesFor(kind).map((name) => [name, filters[name] ?? ""]);
  const query = new URLSearchParams([["kind", kind === "payment" ? "" : kind], ...pairs].filter(([, value]) => value));
  return query.size > 0 ? `#activity/${query}` : "#activity";
}

/** The node's form of the filters. Dates are days in this device's time zone. */
export const toNodeFilter = (kind: Kind, { dates, since, until, ...others }: Filters): object => ({
  ...others,
  kind,
  by_signature: dates === "signature",
  since: since ? Date.parse(`${since}T00:00`) : null,
  until: until ? Date.parse(`${until}T24:00`) : null,
});

const LABELS = {
  key: (key: string) => key,
  chain: chainName,
  asset: assetName,
  state: (state: string) => (state === "signed" ? t("activityAnySigned") : stateName(state)),
};

export class FilterForm {
  readonly element: HTMLFormElement;
  private readonly names: Name[];
  private readonly summary = h("summary", "");
  private readonly inputs = {
    text: h("input", { type: "search", maxlength: "80", "aria-label": t("find text"), placeholder: t("find text") }),
    key: dropdown([["", t("any")]]),
    chain: dropdown([["", t("any")]]),
    asset: dropdown([["", t("any")]]),
    state: dropdown([["", t("any")]]),
    dates: dropdown([
      ["", t("activityOfRequest")],
      ["signature", t("activityOfSignature")],
    ]),
    since: h("input", { type: "date", max: "9999-12-31", min: "1970-01-02" }),
    until: h("input", { type: "date", max: "9999-12-31", min: "1970-01-02" }),
    least: h("input", { inputmode: "decimal" }),
    most: h("input", { inputmode: "decimal" }),
  };

  constructor(kind: Kind, query: URLSearchParams, onSearch: () => void) {
    this.names = namesFor(kind);
    this.addOptions("state", STATES[kind]);
    for (const name of this.names) {
      const input = this.inputs[name];
      const value = query.get(name) ?? "";
      // A link may name a key that has no requests yet. Ignoring it would show the requests of all keys.
      if (Object.hasOwn(LABELS, name)) this.addOptions(name as keyof typeof LABELS, [value]);
      input.value = value;
      if (input instanceof HTMLSelectElement) input.onchange = () => this.element.requestSubmit();
    }
    const fields = this.names.slice(1).map((name) => field(t(`find ${name}`), this.inputs[name]));
    const folded = h("details", "", this.summary, h("div", "fields", fields));
    folded.open = matchMedia("(min-width: 40.01rem)").matches;
    const searchRow = h("div", "search", this.inputs.text, h("button", "primary", t("search")));
    this.element = h("form", { class: "filters", role: "search" }, searchRow, folded);
    this.element.onsubmit = (event) => {
      event.preventDefault();
      onSearch();
    };
  }

  /** Returns the filters, and shows how many of them may be folded away. */
  read(): Filters {
    const set = this.names.map((name) => [name, this.inputs[name].value.trim()]).filter(([, value]) => value);
    const folded = set.filter(([name]) => name !== "text").length;
    this.summary.textContent = folded > 0 ? t("activityFiltersSet", folded) : t("activityFilters");
    return Object.fromEntries(set);
  }

  clear(): void {
    for (const name of this.names) this.inputs[name].value = "";
    this.inputs.text.focus();
    this.element.requestSubmit();
  }

  offer({ keys, chains, assets }: Choices): void {
    this.addOptions("key", keys);
    this.addOptions("chain", chains);
    this.addOptions("asset", assets);
  }

  private addOptions(name: keyof typeof LABELS, values: string[]): void {
    const select = this.inputs[name];
    const present = new Set(Array.from(select.options, (option) => option.value));
    for (const value of values) if (!present.has(value)) select.append(h("option", { value }, LABELS[name](value)));
  }
}
