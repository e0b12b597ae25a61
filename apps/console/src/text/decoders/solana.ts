// The words of an approval text about a Solana transaction (libs/chains/src/solana).

import type { Rules } from "../../approvals/grammar.js";

export const solana: Rules = {
  solana: [
    ["advances the nonce account {account}, with the authority {account}", "推进 nonce 账户 {0}，授权方为 {1}"],
    ["delegates {account} to the vote account {account}", "将 {0} 委托给投票账户 {1}"],
    ["deactivates {account}", "停用质押账户 {0}"],
    ["{tokenVerb} {id} units{mint?} to {account}", "向 {3} {0} {1} 个最小单位{2}"],
    ["sends SOL from {account} to {account}", "将 SOL 从 {0} 转给 {1}"],
    ["puts {sol} into {account}, a new account of the program {code}", "将 {0} 存入程序 {2} 的新账户 {1}"],
    ["{appointment}, and {account} its staker{lockup?}", "{0}，并将 {1} 设为其质押授权方{2}"],
    ["{appointment}", "{0}"],
    ["sends {sol} from {account} to {account}", "将 {0} 从 {1} 转给 {2}"],
    ["nodes do not decode instruction {id}, {code}", "节点不解析指令 {0}（{1}）"],
    [
      "instruction {id} calls the program {code}, which may do anything with its signers",
      "指令 {0} 调用程序 {1}，它可以其签名者的名义做任何操作",
    ],
    [
      "a call for Token-2022, whose mints can take fees, call programs and take tokens back",
      "Token-2022 调用，其代币可能收取费用、调用程序和收回代币",
    ],
    [
      "a call of the program {code}, which may do anything with its signers",
      "调用程序 {0}，它可以其签名者的名义做任何操作",
    ],
    ["instruction {id} of the {clause} program", "{1} 程序的指令 {0}"],
    [
      "it moves what {code} commands, which is none of the paths that sign (--signer)",
      "它转移由 {0} 控制的资产，而该地址不属于任何签名路径（--signer）",
    ],
    [
      "{code} counts as another party, whose fee this key pays (method `sponsor`): if the address is this key's own, name its path (--signer)",
      "{0} 被视为第三方，由此密钥代付手续费（方法 sponsor）：如果该地址属于此密钥，请指定其路径（--signer）",
    ],
    ["the SOL for {code} arrives as wrapped SOL", "付给 {0} 的 SOL 将以封装 SOL 的形式到账"],
    ["it gives a nonce account to the authority {code}", "它将 nonce 账户交给授权方 {0}"],
    ["it advances a nonce, but not in its first instruction", "它推进 nonce，但不是在第一条指令中"],
    [
      "closing a token account sends all of its SOL to {code}, and the amount is unknown: send it to the account's owner, or name the path of the recipient (--to-path)",
      "关闭代币账户会将其全部 SOL 转给 {0}，金额未知：请转给账户的所有者，或指定收款路径（--to-path）",
    ],
    [
      "it creates an account at this key's address {code}, which others could take over as a nonce account: fund the address with a transfer",
      "它在此密钥的地址 {0} 创建账户，他人可能将其作为 nonce 账户接管：请用转账为该地址注资",
    ],
    [
      "a transfer of tokens that names no mint: use TransferChecked, or name the mint in the request (--mint)",
      "代币转账未指定铸币地址：请使用 TransferChecked，或在请求中指定（--mint）",
    ],
    [
      "the mint keeps {id} of the {id} units for {code} as its transfer fee",
      "付给 {2} 的 {1} 个最小单位中，代币会扣留 {0} 个作为转账费",
    ],
    [
      "passes this key's signer {code} to the mint's transfer hook: remove it from the instruction's accounts",
      "将此密钥的签名者 {0} 传给代币的转账钩子：请将其从指令的账户中删除",
    ],
    [
      "moves the funds of {code}, this key's address {code}: name it as a signer (--signer)",
      "转移 {0}（此密钥的地址 {1}）的资金：请将其指定为签名者（--signer）",
    ],
    [
      "moves the funds of {code}, and this key does not pay the fee: if that address is this key's own, name its path (--signer), and otherwise put the instruction into a separate transaction",
      "转移 {0} 的资金，且此密钥不支付手续费：如果该地址属于此密钥，请指定其路径（--signer），否则请将指令放入单独的交易",
    ],
    [
      "is by {code}, but could use the signature of this key's address {code}: remove that from the instruction's accounts",
      "由 {0} 发起，但可能利用此密钥的地址 {1} 的签名：请将后者从指令的账户中删除",
    ],
    [
      "lets {code} take from the token account of this key's address {code}: make the owner its authority",
      "允许 {0} 从此密钥的地址 {1} 的代币账户转出资产：请将所有者设为其授权方",
    ],
    ["it sets its compute unit limit or price twice", "它重复设置了计算单元上限或价格"],
    [
      "it takes accounts from an address look-up table, which only the chain knows: build it without one",
      "它使用地址查找表中的账户，而表的内容只有链上可知：请在构建时不使用查找表",
    ],
  ],
  account: [
    ["{code} (this key's own address {code})", "{0}（此密钥自己的地址 {1}）"],
    ["an unknown account", "未知账户"],
    ["{code}", "{0}"],
  ],
  sol: [["{code} SOL", "{0} SOL"]],
  tokenVerb: [
    ["sends", "转账"],
    ["gives an allowance of", "授权"],
  ],
  mint: [
    [" of the mint {code}", "（铸币地址 {0}）"],
    [" of an unknown mint", "（铸币地址未知）"],
  ],
  lockup: [[", with a lockup", "，带锁定期"]],
  appointment: [["makes {account} the {role} of {account}", "将 {0} 设为 {2} 的{1}"]],
  role: [
    ["authority", "授权方"],
    ["withdrawer", "提款授权方"],
    ["owner", "所有者"],
    ["signer", "签名者"],
    ["collector", "佣金收款方"],
    ["voter", "投票授权方"],
    ["{name} authority", " {0} 授权方"],
    ["{name}", " {0}"],
  ],
};
