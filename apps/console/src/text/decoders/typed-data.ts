// The messages about typed data and its JSON (libs/chains/src/typed_data, json.rs).

import type { Rules } from "../../approvals/grammar.js";

export const typedData: Rules = {
  typedData: [
    ["typed data: {message}", "结构化数据：{0}"],
    ["line {id}, column {id}: {message}", "第 {0} 行第 {1} 列：{2}"],
    ['{code} is a curly quote; write " in its place', '{0} 是弯引号；请改为 "'],
    ["the text ends too early; it may be truncated", "文本提前结束，可能被截断"],
    [
      "keys and strings must be in double quotes; in Python, use json.dumps",
      "键和字符串必须用双引号；在 Python 中请使用 json.dumps",
    ],
    ["unexpected character (U+{name})", "意外的字符（U+{0}）"],
    [
      "the name, version or salt of its domain is not that of a Safe or an EntryPoint",
      "其签名域的名称、版本或盐值与 Safe 或 EntryPoint 不符",
    ],
    [
      "a domain may have only name, version, chainId, verifyingContract and salt",
      "签名域只能包含 name、version、chainId、verifyingContract 和 salt",
    ],
    ["the JSON cannot be read: {message}", "无法读取 JSON：{0}"],
    [
      "typed data is an object with `types`, `primaryType`, `domain` and `message`, and there is neither `types` nor `domain`",
      "结构化数据应是包含 types、primaryType、domain 和 message 的对象，但 types 和 domain 都缺失",
    ],
    ["`{quoted}` is called `{quoted}` in typed data; give it that name", "{0} 在结构化数据中称为 {1}；请改用该名称"],
    ["`{quoted}` is declared as {quoted}; it must be {message}", "{0} 被声明为 {1}；必须是 {2}"],
    ["`{quoted}` is {jsonValue}; it must be {message}", "{0} 是{1}；必须是{2}"],
    ["`{quoted}` is missing", "缺少 {0}"],
    [
      "`{quoted}` is not declared in any type, so it would not be signed; correct its name, or remove it if unneeded",
      "{0} 未在任何类型中声明，不会被签名；请更正名称，不需要则删除",
    ],
    [
      "`{quoted}` is not declared in types.EIP712Domain; declare it there if the contract's domain has it",
      "{0} 未在 types.EIP712Domain 中声明；如果合约的签名域包含它，请在其中声明",
    ],
    ["type `{quoted}` is not defined", "类型 {0} 未定义"],
    ["`{quoted}` is not valid in a type definition: {message}", "{0} 在类型定义中无效：{1}"],
    [
      "primaryType must be a type of the message, not EIP712Domain",
      "primaryType 必须是消息的类型，不能是 EIP712Domain",
    ],
    [
      "`primaryType` is missing, and the message may be any of {text}; name its type",
      "缺少 primaryType，消息可能是 {0} 中的任何一种；请指定其类型",
    ],
    [
      "`message` and `value` are both present; remove the one that is not to be signed",
      "message 和 value 同时存在；请删除不需要签名的一个",
    ],
    ["more than {id} {message}", "超过 {0} 个{1}"],
    ["types", "类型"],
    ["values", "值"],
    ["an object of type {code}", "类型为 {0} 的对象"],
    ["a list of {id}", "含 {0} 项的列表"],
    ["a list", "列表"],
    ["bytes of values with their paths", "字节的值及其路径"],
    ["bool: true or false, without quotes", " bool：true 或 false，不带引号"],
    [
      "address: 0x and 40 hex digits, with the EIP-55 checksum if both cases are used",
      " address：0x 加 40 位十六进制数，大小写混用时须符合 EIP-55 校验和",
    ],
    ["string: text in quotes", " string：带引号的文本"],
    ["bytes: 0x and two hex digits for each byte, in quotes", " bytes：0x 加每字节两位十六进制数，带引号"],
    ["bytes{id}: 0x and {id} hex digits, in quotes", " bytes{0}：0x 加 {1} 位十六进制数，带引号"],
    [
      "uint{id}: a non-negative whole number, with all of its digits and in quotes",
      " uint{0}：非负整数，写出全部数位并带引号",
    ],
    ["int{id}: a whole number, with all of its digits and in quotes", " int{0}：整数，写出全部数位并带引号"],
    ["an object", "对象"],
    ["a string", "字符串"],
    ["key `{quoted}` appears twice", "键 {0} 出现了两次"],
    ["it is not a valid struct name", "不是有效的结构体名称"],
    [
      "wallets hash a name with a colon inconsistently when other types are present; choose another name",
      "存在其他类型时，各钱包对含冒号名称的哈希不一致；请改用其他名称",
    ],
    ["the member name is invalid or duplicated", "成员名称无效或重复"],
    [
      "wallets interpret it inconsistently; specify the bit width, as in uint256",
      "各钱包的解释不一致；请指定位宽，如 uint256",
    ],
    ["it is not an EIP-712 type", "不是 EIP-712 类型"],
  ],
  jsonValue: [
    ["a number that JSON parsers may round", "可能被 JSON 解析器舍入的数字"],
    ["a list of {id}", "含 {0} 项的列表"],
    ["an object", "对象"],
    ['"{quoted}"', ' "{0}"'],
    ["{code}", " {0}"],
  ],
};
