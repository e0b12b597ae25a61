// QR codes as SVG images.

import { encode } from "uqr";
import { svg } from "../dom.js";

/** The light border that the QR standard requires, in modules. */
const QUIET_ZONE = 4;

/** The colours are fixed, because many scanners cannot read light modules on a dark background. */
export function qrCode(text: string, label: string): SVGElement {
  const { size, data } = encode(text, { ecc: "M", border: QUIET_ZONE });
  const modules = data.flatMap((row, y) => row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : ""))).join("");
  return svg(
    "svg",
    { class: "qr", viewBox: `0 0 ${size} ${size}`, role: "img", "aria-label": label, "shape-rendering": "crispEdges" },
    svg("rect", { width: size, height: size, fill: "#fff" }),
    svg("path", { d: modules, fill: "#000" }),
  );
}
