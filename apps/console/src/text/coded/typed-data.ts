// The messages about typed data (libs/chains/src/typed_data).

import type { Translations } from "../../coded/translate.js";

export const typedData: Translations = {
  "BadTypedData.Json": "无法读取 JSON：{message:english}",
  "BadTypedData.NoDocument":
    "结构化数据应是包含 types、primaryType、domain 和 message 的对象，但 types 和 domain 都缺失",
  "BadTypedData.Misnamed": "{name:code} 在结构化数据中称为 {part:code}；请改用该名称",
  "BadTypedData.Value": "{path:code} 的值（{given}）必须是{want}",
  "BadTypedData.Missing": "缺少 {path:code}",
  "BadTypedData.Unsigned": "{path:code} 未在任何类型中声明，不会被签名；请更正名称，不需要则删除",
  "BadTypedData.Undeclared": "{path:code} 未在 types.EIP712Domain 中声明；如果合约的签名域包含它，请在其中声明",
  "BadTypedData.Declared": "{path:code} 被声明为 {given:code}；必须是 {want}",
  "BadTypedData.UnknownType": "类型 {name:code} 未定义",
  "BadTypedData.Type": "{name:code} 在类型定义中无效：{why}",
  "BadTypedData.PrimaryType": "primaryType 必须是消息的类型，不能是 EIP712Domain",
  "BadTypedData.AmbiguousPrimaryType": "缺少 primaryType，消息可能是 {candidates} 中的任何一种；请指定其类型",
  "BadTypedData.TwoMessages": "message 和 value 同时存在；请删除不需要签名的一个",
  "BadTypedData.TooLarge": "超过 {limit} 个{what}",

  "typed.domain_member": "签名域只能包含 name、version、chainId、verifyingContract 和 salt",
  "typed.struct": "类型为 {name:code} 的对象",
  "typed.sized_list": "含 {length} 项的列表",
  "typed.list": "列表",
  "typed.values": "值",
  "typed.value_bytes": "字节的值及其路径",
  "typed.bool": " bool：true 或 false，不带引号",
  "typed.address": " address：0x 加 40 位十六进制数，大小写混用时须符合 EIP-55 校验和",
  "typed.string": " string：带引号的文本",
  "typed.bytes": " bytes：0x 加每字节两位十六进制数，带引号",
  "typed.fixed_bytes": " bytes{n}：0x 加 {digits} 位十六进制数，带引号",
  "typed.uint": " uint{bits}：非负整数，写出全部数位并带引号",
  "typed.int": " int{bits}：整数，写出全部数位并带引号",
  "typed.object": "对象",
  "typed.json_string": "字符串",
  "typed.rounded": "可能被 JSON 解析器舍入的数字",
  "typed.struct_name": "不是有效的结构体名称",
  "typed.types": "类型",
  "typed.colon": "存在其他类型时，各钱包对含冒号名称的哈希不一致；请改用其他名称",
  "typed.member_name": "成员名称无效或重复",
  "typed.no_width": "各钱包的解释不一致；请指定位宽，如 uint256",
  "typed.unknown_type": "不是 EIP-712 类型",
};
