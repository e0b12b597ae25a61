// Messages that are mostly other messages. They are tried last, because they match the most.

import type { Rules } from "../../approvals/grammar.js";

export const compound: Rules = {
  compound: [
    ["{clause}, which the ABI of contract {name} has not", "{0}，合约 {1} 的 ABI 中没有此函数"],
    ["{clause}. Instruction {id} {message}", "{0}。指令 {1}：{2}"],
    ["{clause}. Accounts and amounts are NOT SHOWN from instruction {id} on", "{0}。从指令 {1} 起的账户和金额未显示"],
    ["instruction {id} {message}", "指令 {0} {1}"],
  ],
};
