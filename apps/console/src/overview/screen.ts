// The first screen: four headline figures, then what needs the user's action, the outflow, limit use and health.

import type { Session } from "../api.js";
import { fetchWaiting } from "../approvals/summary.js";
import { type Child, h } from "../dom.js";
import { fetchHealth } from "../operations/health.js";
import { columns, stats } from "../ui.js";
import { actionsCard, approvalStat, REQUESTS_SHOWN } from "./actions.js";
import { fetchLimitUse, limitsCard } from "./limits.js";
import { fetchOutflow, outflowCard, weekStat } from "./outflow.js";
import { Slots, settle } from "./parts.js";
import { backupStat, expiriesCard, fetchSummary, healthCard, healthStat } from "./status.js";

export async function overview(session: Session, idle: boolean): Promise<Child> {
  const waiting = settle(fetchWaiting(idle, REQUESTS_SHOWN));
  const summary = settle(fetchSummary(idle));
  const health = session.me.nodes ? settle(fetchHealth(idle)) : null;
  const outflow = fetchOutflow(session, idle);
  const limitUse = fetchLimitUse(session, idle);
  const slots = new Slots();
  const content = [
    stats(
      slots.add(waiting, approvalStat),
      slots.add(outflow, weekStat),
      health && slots.add(health, healthStat),
      slots.add(summary, backupStat),
    ),
    slots.add(Promise.all([waiting, summary, health]), (parts) => actionsCard(session, ...parts)),
    slots.add(outflow, (part) => outflowCard(session, part)),
    columns(
      slots.add(limitUse, (part) => limitsCard(session, part)),
      h(
        "div",
        "stack",
        health && slots.add(health, (part) => healthCard(session, part)),
        slots.add(Promise.all([summary, health]), (parts) => expiriesCard(session, ...parts)),
      ),
    ),
  ];
  await slots.ready(idle);
  return content;
}
