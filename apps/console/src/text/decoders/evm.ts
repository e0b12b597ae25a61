// The reasons that an EVM call or batch is not decoded (libs/chains/src, policy/src/bundle/abi.rs).

import type { Rules } from "../../approvals/grammar.js";

export const evm: Rules = {
  evm: [
    ["delegatecall with selector {code}", "委托调用，函数选择器为 {0}"],
    ["delegatecall without a selector", "没有函数选择器的委托调用"],
    ["attribution (ERC-8021) that no call comes before", "来源标记（ERC-8021）之前没有调用"],
    ["the call data is not the canonical encoding of {signature}", "调用数据不是 {0} 的规范编码"],
    ["a delegatecall, which can do anything with the calling contract", "委托调用，可对发起调用的合约做任何操作"],
    [
      "a call of the zero address, which some contracts replace with their own",
      "调用零地址，某些合约会将其替换为自己的地址",
    ],
    [
      "a call of the paying contract itself, which can change its owners or its code",
      "调用付款合约自身，可能更改其所有者或代码",
    ],
    ["call {id}, to {code}: {message}", "调用 {0}（发往 {1}）：{2}"],
    ["it makes no call", "没有任何调用"],
    [
      "it has {id} {clause}, but at most {id} fit in a batch, so split it",
      "有 {0} 个{1}，但批量交易最多容纳 {2} 个，请拆分",
    ],
    ["calls", "调用"],
    ["payments", "付款项"],
    ["allowances", "授权项"],
    ["amounts", "金额"],
    [
      "its value is {id} wei, but must be {id}, which is what it passes on to payees",
      "附带金额为 {0} wei，但必须等于转给收款方的 {1}",
    ],
    ["its amounts add up to more than 256 bits", "金额之和超过 256 位"],
    ["{code} is not EntryPoint 0.8 or 0.9", "{0} 不是 EntryPoint 0.8 或 0.9"],
    [
      "its initCode runs other code first, so deploy the account in a separate transaction",
      "其 initCode 会先运行其他代码，请用单独的交易部署账户",
    ],
    ["its paymasterAndData is truncated", "其 paymasterAndData 被截断"],
    [
      "its callData ({clause}) is neither execute nor executeBatch",
      "其 callData（{0}）既不是 execute 也不是 executeBatch",
    ],
    ["the lists of executeBatch differ in length", "executeBatch 的各列表长度不同"],
    ["it has {id} recipients and {id} amounts", "有 {0} 个收款方和 {1} 个金额"],
    [
      "its gasPrice is not 0, so the Safe also pays a gas refund of an unknown amount",
      "其 gasPrice 不为 0，Safe 还会支付金额未知的 Gas 补偿",
    ],
    [
      "it has call data, but without a delegatecall MultiSend can only pass on coins",
      "带有调用数据，但不经委托调用时 MultiSend 只能转发原生币",
    ],
    ["call {id} is truncated", "调用 {0} 被截断"],
    [
      "the name, version or salt of its domain is not that of a Safe or an EntryPoint",
      "其签名域的名称、版本或盐值与 Safe 或 EntryPoint 不符",
    ],
    ["contract creation", "创建合约"],
    ["multicall of {id} calls; 1 to {id} are looked into", "多重调用含 {0} 个调用；只解析 1 至 {1} 个"],
    ["call {id} of a multicall: {message}", "多重调用中的调用 {0}：{1}"],
    ["multicall of {id} movements; up to {id} are looked into", "多重调用含 {0} 项资产变动；最多解析 {1} 项"],
    [
      "contract call with {id} bytes of call data, too few for a selector",
      "合约调用的数据只有 {0} 字节，不足以构成函数选择器",
    ],
    ["call of Permit2 with selector {code}", "Permit2 调用，函数选择器为 {0}"],
    ["contract call with selector {code}", "合约调用，函数选择器为 {0}"],
    ["call whose data is not the one encoding of {signature}", "调用数据不是 {0} 的规范编码"],
    ["batch of {id} kinds and {id} amounts", "批量转账含 {0} 个种类和 {1} 个数量"],
    ["{signature} with data for the recipient", "{0}，附带给收款方的数据"],
    ["call data of {id} bytes; up to {id} are looked into", "调用数据有 {0} 字节；最多解析 {1} 字节"],
    ["argument {code}: {message}", "参数 {0}：{1}"],
    ["a list of {id}; up to {id} are looked into", "列表有 {0} 项；最多解析 {1} 项"],
    ["{id} bytes; up to {id} are looked into", "有 {0} 字节；最多解析 {1} 字节"],
    ["call of contract {name}, {signature}: {message}", "调用合约 {0} 的 {1}：{2}"],
    ["its argument of type {signature} is not read: {message}", "不解析其类型为 {0} 的参数：{1}"],
    ["there are too many", "数量过多"],
    ["it is too deep", "嵌套过深"],
    ["the name of a type is too long", "类型名称过长"],
    [
      "only numbers, addresses, bytes, text, tuples of them, and lists of words are",
      "只解析数字、地址、字节、文本、它们的元组，以及单字值的列表",
    ],
  ],
};
