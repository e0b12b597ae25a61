// Loads the parts of the overview independently, so that a slow or failed call leaves the others visible.

import { type Child, fill, h } from "../dom.js";
import { formatError, t } from "../i18n.js";
import { notice } from "../ui.js";

export type Part<T> = { value: T; error?: never } | { value?: never; error: string };

/** How long a background refresh reuses the answer to a call that reads the node's disk. */
const REUSE_MS = 15_000;

/** How long the screen waits for its slowest part before it shows the others. */
const WAIT_MS = 600;

export const settle = <T>(answer: Promise<T>): Promise<Part<T>> =>
  answer.then(
    (value) => ({ value }),
    (error) => ({ error: formatError(error) }),
  );

export const failure = (error: string): Child => notice("bad", t("overviewFailed", error));

/** The last answer to a costly call. */
export class Recent<T> {
  private last?: { question: string; at: number; value: T };

  /** `question` must differ whenever the answer could be to another question, or for another user. */
  async get(question: string, idle: boolean, ask: () => Promise<T>, isFinal = (_: T) => true): Promise<T> {
    const { last } = this;
    if (idle && last?.question === question && performance.now() - last.at < REUSE_MS) return last.value;
    this.last = undefined;
    const value = await ask();
    if (isFinal(value)) this.last = { question, at: performance.now(), value };
    return value;
  }
}

/** The places on the screen that are filled when their answers arrive. */
export class Slots {
  private readonly filled: Promise<unknown>[] = [];

  add<T>(answer: Promise<T>, render: (answer: T) => Child): HTMLElement {
    const slot = h("div", "slot", h("div", "card loading", h("span", "soft", t("loading"))));
    const content = answer.then(render).catch((error) => failure(formatError(error)));
    this.filled.push(content.then((child) => fill(slot, child)));
    return slot;
  }

  /** A background refresh waits for every part, so that no placeholder replaces what is on the screen. */
  ready(idle: boolean): Promise<unknown> {
    const all = Promise.all(this.filled);
    return idle ? all : Promise.race([all, new Promise((resolve) => setTimeout(resolve, WAIT_MS))]);
  }
}
