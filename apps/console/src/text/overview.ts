// Texts of the overview screens.

import type { Texts } from "../i18n.js";

export const overview = {} satisfies Texts;
