// Texts of the keys screens.

import type { Texts } from "../i18n.js";

export const keys = {} satisfies Texts;
