// Texts of the cards screens.

import type { Texts } from "../i18n.js";

export const cards = {} satisfies Texts;
