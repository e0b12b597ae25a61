// Puts a phrase on the page.

import { type Child, code, h } from "../dom.js";
import { type Phrase, spaced } from "./words.js";

export const renderPhrase = (phrase: Phrase): Child =>
  spaced(phrase).map((part) =>
    typeof part === "string" ? part : "code" in part ? code(part.code) : h("bdi", "policy-name", part.name),
  );
