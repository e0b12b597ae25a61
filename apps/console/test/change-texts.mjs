// Usage: node change-texts.mjs REPOSITORY. Tests the Chinese for policy changes and drafts, without a browser.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";
import { literals, rustFiles } from "./rust-strings.mjs";

const { outputFiles } = buildSync({
  stdin: {
    contents: `export * from "./policy/translate.js"; export * from "./text/policy-changes.js";
      export * from "./text/policy-drafts.js";`,
    resolveDir: fileURLToPath(new URL("../src", import.meta.url)),
  },
  bundle: true,
  format: "esm",
  write: false,
});
const { changes, rules, splits, translate } = await import(
  `data:text/javascript;base64,${Buffer.from(outputFiles[0].contents).toString("base64")}`
);

/** A brace before a space is Cedar's own. */
const SLOT = /\{(?! )[^{}]*\}/g;

/** The texts that have words of their own, with `{}` for each value. */
const templates = (texts) =>
  [...new Set(texts.map((text) => text.replace(SLOT, "{}")))].filter((text) => /[a-z]/.test(text));

const patterns = (all) => Object.values(all).flatMap((rule) => rule.map(([pattern]) => pattern));

const without = (all, ...others) => all.filter((one) => !others.flat().includes(one));

/** audience.rs and static_match.rs read rules, and describe nothing. */
const WRITERS = [
  "policy/src/diff.rs",
  ...without(rustFiles("policy/src/diff"), ["policy/src/diff/audience.rs", "policy/src/diff/static_match.rs"]),
  "policy/src/split.rs",
  "policy/src/split/gaps.rs",
];

/** Strings in those files that are no part of a description. */
const NEVER_SHOWN = [
  // Names of files and fields.
  ...["lists", "lists/{}.txt", "max_validity", "ecdsa_engine", "tls_spki_sha256", "groups", "pages_needed"],
  ...["passkeys", "persons", "clients", "keys", "principal", "entity", "op", "id"],
  ...["Client", "Key", "key-{}", "freeze", "veto_policy", "sign_payment", "version", "hour", "weekday"],
  // Parts of a change's `before` and `after`, which the node does not send to the console.
  ...["the main networks, and every EVM chain", "max {}", "count {}", ", by {}", " and "],
  ...["faulty = {}, restored = {}", "{} at {}\\nidentity {}\\nTLS {}", "{} per {}{}{}"],
];

/** The rules for values that other files write. */
const BORROWED = "protection duration cardTable recipientKey until batchContract view seen seenPart seenKeys".split(
  " ",
);

test("every description has a translation, and every translation a description", () => {
  const written = templates(WRITERS.flatMap(literals));
  const own = Object.entries({ ...changes, ...splits }).filter(([name]) => !BORROWED.includes(name));
  const translated = templates(patterns(Object.fromEntries(own)));
  assert.deepEqual(without(written, translated, NEVER_SHOWN), [], "add these to src/text/policy-changes.ts");
  assert.deepEqual(without([...translated, ...NEVER_SHOWN], written), [], "nodes do not write these");
});

test("the words of every other pattern are in the node's source", () => {
  const paths = [...rustFiles("policy/src"), "apps/node/src/features/bundle/simulate.rs"];
  const all = paths.flatMap(literals).join("\n");
  const phrases = patterns(rules).flatMap((pattern) => pattern.split(/\{[^{}]*\}|; |: /));
  assert.deepEqual(
    phrases.filter((words) => !all.includes(words.trim())),
    [],
  );
});

test("a translation shows each value once, and has no English", () => {
  for (const [pattern, chinese] of Object.values(rules).flat()) {
    const slots = (pattern.match(SLOT) ?? []).map((_, index) => `{${index}}`);
    assert.deepEqual((chinese.match(SLOT) ?? []).sort(), slots, pattern);
    assert.doesNotMatch(chinese.replace(/`[^`]*`|OpenPGP|Safe|Solana|Mac|Unix|Windows/g, ""), /[a-z]{2}/, chinese);
  }
});

const [A, B] = ["a", "b"].map((digit) => `0x${digit.repeat(40)}`);
const [IBAN, BTC] = ["DE89370400440532013000", "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4"];
const WORDS = "able baker cat dog echo fox";

/** The translation as one string, with users' text in angle brackets. */
const chinese = (kind, english) =>
  translate(kind, english)
    ?.map((part) => (["payee", "quoted"].includes(part.kind) ? `<${part.text}>` : (part.text ?? part)))
    .join("") ?? null;

const EXAMPLES = {
  description: [
    [
      "a forbid is added; may revoke freeze from a, veto_policy from a, freeze from b, ...",
      "新增一条禁止规则；可能收回以下权限：a 的冻结权、a 的否决权、b 的冻结权……",
    ],
    [
      "approvals change from 2 of finance, 1 of risk to none",
      "所需审批由“finance 组 2 人、risk 组 1 人”改为“无需审批”",
    ],
    ["the time lock changes from 24h to 3d", "时间锁由 24 小时改为 3 天"],
    [
      `5 removed: ${A} (Acme (UK), Ltd), ${IBAN}, ${BTC} (Bo), ...`,
      `移除 5 项：${A}（<Acme (UK), Ltd>）、${IBAN}、${BTC}（<Bo>）……`,
    ],
    [
      `payee names change: ${A} is called Acme, Inc., ${B} has no name, ${IBAN} is called Bo, ...`,
      `收款方名称变更：${A} 命名为“<Acme, Inc.>”；${B} 不再有名称；${IBAN} 命名为“<Bo>”……`,
    ],
    [
      "the client is removed (tenant acme, groups none); may revoke freeze from shop",
      "移除此客户端（租户：acme；组：无）；可能收回以下权限：shop 的冻结权",
    ],
    [
      "removed from the approver group: al, bo; al can then approve or sign bundles with synced passkeys",
      "移出审批组：al、bo；此后 al 可用可同步的通行密钥审批或签署策略包",
    ],
    [
      `the synced passkey "a \\"b\\"; may revoke", which signs bundles, is added; fingerprint: ${WORDS}`,
      `新增可同步的通行密钥“<a \\"b\\"; may revoke>”（可签署策略包）；指纹：${WORDS}`,
    ],
    [
      "a view is added: staff sees the requests of a, b with the keys hot and the rules and the nodes",
      "新增查看权限：staff 组可查看租户 a、b 的请求（仅限密钥 hot），以及策略页面，以及运维页面",
    ],
    [
      "a route is added: cards of token domain cards go to https://pay.example/a,b",
      "新增一个路由：令牌域 cards 的银行卡数据将发往 https://pay.example/a,b",
    ],
  ],
  deferred: [
    [
      `console.toml al: the device-bound passkey "Key" is removed; fingerprint: ${WORDS}; may revoke freeze from shop (removing a right to freeze or veto is always time-locked)`,
      `console.toml al：移除设备绑定的通行密钥“<Key>”；指纹：${WORDS}；可能收回以下权限：shop 的冻结权（收回冻结权或否决权始终受时间锁约束）`,
    ],
    [
      `lists/v.txt v: 1 removed: ${A} (Bo) (it cannot be separated from the other changes automatically)`,
      `lists/v.txt v：移除 1 项：${A}（<Bo>）（无法自动将它与其他变更分开）`,
    ],
    [
      "limits.toml day: a limit is added (without the permissive changes, limits.toml is invalid: no (such) asset)",
      "limits.toml day：新增一项限额（若不含放宽类变更，limits.toml 将无效：no (such) asset）",
    ],
  ],
  interruption: [
    [
      `rules that require list v do not permit ${A} (Bo) yet, and no longer permit ${B} (Bo)`,
      `要求名单 v 的规则尚不允许付款给 ${A}（<Bo>），且不再允许付款给 ${B}（<Bo>）`,
    ],
    [
      "policy.cedar a: a permit is removed; but this waits: policy.cedar b: a permit is added, groups.toml g: added to the approver group: al, bo",
      "policy.cedar a：删除一条允许规则；但以下变更仍须等待：policy.cedar b：新增一条允许规则；groups.toml g：加入审批组：al、bo",
    ],
    [
      'test case "a payment" gives: deny, POLICY_DENIED, nothing charged',
      "测试用例“<a payment>”的结果为：拒绝：POLICY_DENIED；不计入限额",
    ],
  ],
  outcome: [
    [
      "needs approval, by a, b, 5 units of day, 1 units of count",
      "需审批；相关规则：a、b；计入限额：day（5 个最小单位）、count（1 个最小单位）",
    ],
    ["needs-approval APPROVALS_REQUIRED", "需审批：APPROVALS_REQUIRED"],
  ],
  warning: [
    [
      "limits.toml:3:7: this limit never applies: no permit lets anybody use its key",
      "limits.toml 第 3 行第 7 列：此限额永远不会生效：没有任何规则允许使用它的密钥",
    ],
    [
      "policy.cedar:1:2: key `hto` is named only here; did you mean `hot`?",
      "policy.cedar 第 1 行第 2 列：密钥 hto 只在此处出现；是否应为 hot？",
    ],
  ],
};

test("nested texts are translated in full", () => {
  for (const [kind, examples] of Object.entries(EXAMPLES))
    for (const [english, expected] of examples) assert.equal(chinese(kind, english), expected);
});

test("a text with an unknown part is not translated", () => {
  for (const english of [
    "",
    "a quota is added",
    "a permit is added; and more",
    "a forbid is added; may revoke x from a",
  ])
    assert.equal(chinese("description", english), null);
});

test("a payee's name is never taken for the node's words", () => {
  for (const name of ["a permit is added", "x is called y", "{0} `a` $&", "甲”；乙 不再有名称"])
    assert.equal(
      chinese("description", `payee names change: ${A} is called ${name}`),
      `收款方名称变更：${A} 命名为“<${name}>”`,
    );
  for (const [kind, english] of [
    ["description", `payee names change: ${A} is called Bo, 0x12 has no name`],
    ["description", `payee names change: ${A} is called Bo, x has no name, y has no name, ...`],
    ["description", `1 added: ${A} (Bo), 0x12 (Al)`],
    ["interruption", `rules that require list v do not permit ${A} (Bo), x (Al) yet`],
    [
      "deferred",
      `lists/v.txt v: 1 removed: ${A} (Bo) (without the permissive changes, x is invalid: y) (it cannot be separated from the other changes automatically)`,
    ],
  ])
    assert.equal(chinese(kind, english), null, english);
});
