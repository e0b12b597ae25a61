// The reason that a PSBT is not decoded (libs/chains/src/bitcoin/spend.rs).

import type { Rules } from "../../approvals/grammar.js";

export const bitcoin: Rules = {
  bitcoin: [["output {id} pays a script that has no address", "输出 {0} 付给没有地址的脚本"]],
};
