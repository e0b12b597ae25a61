// The words of an approval text about a Tron transaction (libs/chains/src/tron).

import type { Rules } from "../../approvals/grammar.js";

export const tron: Rules = {
  tron: [
    ["{name} pays {code} {id} units of the TRC-10 token {text}", "{0} 向 {1} 支付 {2} 个最小单位的 TRC-10 代币 {3}"],
    ["{tronEffect}{callValue?}{callToken?}{foreign?}{permission?}{memo?}", "{0}{1}{2}{3}{4}{5}"],
    ["the call has no `fee_limit`, so it will run out of energy", "调用没有 fee_limit，将耗尽能量"],
  ],
  tronEffect: [
    ["{name} calls {name} of {code}{tronArguments?}", "{0} 调用 {2} 的 {1}{3}"],
    ["{name} pays {id} sun to {code}", "{0} 向 {2} 支付 {1} sun"],
    [
      "{name} {loan}s the {tronResource} of {id} staked sun{tronLock?} for {code}",
      "{0} {1}质押 {3} sun 所得的{2}{4}，对象为 {5}",
    ],
    ["{name}{tronDetail}", "{0} {1}"],
  ],
  tronArguments: [
    [", which lets {code} spend {id} units", "，允许 {0} 花费 {1} 个最小单位"],
    [", which pays {code} an amount of more than 128 bits", "，向 {0} 支付超过 128 位的金额"],
    [", which pays {id} units to {code}", "，向 {1} 支付 {0} 个最小单位"],
    [
      " with arguments that are not exactly an address and an amount of 32 bytes each",
      "，其参数不是各 32 字节的一个地址和一个金额",
    ],
  ],
  tronDetail: [
    [" {staking} {code} sun for {tronResource}", "{0} {1} sun，对应{2}"],
    [" CHANGES WHO CONTROLS THE ACCOUNT, and can lock this key out", "将更改账户的控制权，可能使此密钥失去权限"],
    [" is a contract type that this version does not know", "是此版本不认识的合约类型"],
    [" is not decoded", "未被解析"],
  ],
  staking: [
    ["stakes", "质押"],
    ["unstakes", "解除质押"],
  ],
  loan: [
    ["delegate", "代理"],
    ["undelegate", "收回"],
  ],
  tronResource: [
    ["BANDWIDTH", "带宽"],
    ["ENERGY", "能量"],
    ["another resource", "其他资源"],
    ["{name}", " {0}"],
  ],
  tronLock: [[", locked for {id} blocks,", "，锁定 {0} 个区块"]],
  callValue: [[", and sends it {id} sun (`call_value`)", "，并向其发送 {0} sun（call_value）"]],
  callToken: [
    [
      ", and sends it {id} units of the TRC-10 token {code} (`call_token_value`)",
      "，并向其发送 {0} 个最小单位的 TRC-10 代币 {1}（call_token_value）",
    ],
  ],
  foreign: [
    [
      ", which is not a receiving path (name an own address with --to-path)",
      "，该地址不是收款路径（请用 --to-path 指定自己的地址）",
    ],
  ],
  permission: [
    [
      ", under the account's permission {code} (only `Permission_id` 0, the owner's, is decoded)",
      "，使用账户的权限 {0}（只解析 Permission_id 为 0 的所有者权限）",
    ],
  ],
  memo: [[", with the memo: {text}", "，附言：{0}"]],
};
