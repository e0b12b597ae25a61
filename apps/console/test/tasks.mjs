// Usage: node tasks.mjs TALLY EMPTY_FOLDER [TASK...]. Runs the files in tasks/ against one cluster (world.mjs).

import { launch } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import { World } from "./world.mjs";

/** What users do on each screen. */
const AREAS = ["overview", "approvals", "activity", "keys", "cards", "policy", "operations"];

/** What must hold on every screen. */
const CHECKS = ["screens", "keyboard", "tenants", "states"];

const [program, folder, ...selected] = process.argv.slice(2);
const world = new World(new Cluster(program, folder), await launch());

try {
  await world.start();
  for (const name of selected.length > 0 ? selected : [...AREAS, ...CHECKS]) {
    console.log(`${Math.round(process.uptime())} s: ${name}`);
    await world.run((await import(`./tasks/${name}.mjs`)).default);
  }
} finally {
  await world.browser.close();
  await world.cluster.down();
}
