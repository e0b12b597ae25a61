// Messages that are mostly other messages. They are tried last, because they match the most.

import type { Rules } from "../../approvals/grammar.js";

export const compound: Rules = {
  compound: [
    [
      "{clause}, and contracts.toml does not name {code} on {code}: add the contract there with its ABI, which has this function, and a rule for the call",
      "{0}，且 contracts.toml 未列出 {2} 上的 {1}：请在其中添加该合约及包含此函数的 ABI，并为此调用添加规则",
    ],
    ["{clause}, which the ABI of contract {name} has not", "{0}，合约 {1} 的 ABI 中没有此函数"],
    ["{clause}. Instruction {id} {message}", "{0}。指令 {1}：{2}"],
    ["{clause}. Accounts and amounts are NOT SHOWN from instruction {id} on", "{0}。从指令 {1} 起的账户和金额未显示"],
    ["instruction {id} {message}", "指令 {0} {1}"],
    ["{clause} needs a policy bundle with `edition = 3`", "{0}需要 edition = 3 的策略包"],
    ["`{name}` must be {message}", "{0} 必须是{1}"],
  ],
};
