// A list with a search field and pages. It loads in place, so the field keeps the focus.

import { type Child, field, fill, h, StatusArea } from "../dom.js";
import { formatError, groupDigits, t } from "../i18n.js";
import { notice } from "../ui.js";

/** The list waits this long for the next keystroke. */
const TYPING_PAUSE_MS = 200;

export interface Position {
  search: string;
  offset: number;
}

export interface Page {
  matches: number;
  page_size: number;
}

export class PagedList<T extends Page> {
  readonly element = h("div", { tabindex: "-1", class: "paged-list" });
  private readonly range = h("span", { class: "soft hint", "aria-live": "polite" });
  private readonly pager = h("div", "pager");
  private latestLoad = 0;

  constructor(
    private readonly position: Position,
    private readonly fetchPage: () => Promise<T>,
    private readonly render: (page: T) => Child,
  ) {}

  /** The search field, followed by `filters`. */
  form(label: string, ...filters: Child[]): HTMLElement {
    const input = h("input", { type: "search", value: this.position.search, maxlength: "100", autocomplete: "off" });
    const form = h("form", { class: "row", role: "search" }, field(label, input), filters);
    let timer = 0;
    const search = () => {
      clearTimeout(timer);
      this.position.search = input.value;
      void this.load(0);
    };
    form.oninput = () => {
      clearTimeout(timer);
      timer = setTimeout(search, TYPING_PAUSE_MS);
    };
    form.onsubmit = (event) => {
      event.preventDefault();
      search();
    };
    return form;
  }

  show(page: T): HTMLElement {
    const { offset } = this.position;
    const { matches, page_size } = page;
    const end = Math.min(offset + page_size, matches);
    const turn = (label: string, to: number, isPossible: boolean) => {
      const button = new StatusArea().button(label, "small", () => this.load(to).then(() => this.element.focus()));
      button.disabled = !isPossible;
      return button;
    };
    fill(this.range, t("keysRange", ...[offset + 1, end, matches].map((count) => groupDigits(String(count)))));
    fill(
      this.pager,
      this.range,
      turn(t("keysPrevious"), Math.max(0, offset - page_size), offset > 0),
      turn(t("keysNext"), end, end < matches),
    );
    return fill(this.element, this.render(page), matches > page_size && this.pager);
  }

  private async load(offset: number): Promise<void> {
    const loadId = ++this.latestLoad;
    this.position.offset = offset;
    try {
      const page = await this.fetchPage();
      if (loadId === this.latestLoad) this.show(page);
    } catch (error) {
      if (loadId === this.latestLoad)
        fill(this.element, h("div", { role: "alert" }, notice("bad", formatError(error))));
    }
  }
}
