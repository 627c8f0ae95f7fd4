// A page that counts until the test stops it, also without a connection, and after it was loaded again.

import { connect } from "./index.js";

const db = await connect(invite, { offline: true });
if (!(await db.get("tally", 0))) await db.put("tally", { tab: 0, count: 0 });
let tally = await db.get("tally", 0);
await report(`opened ${tally.count}`);
do {
    const next = { ...tally, count: tally.count + 1 };
    await db.saveChanges("tally", tally, next);
    tally = next;
} while ((await report(`stored ${tally.count}`)) !== "stop");
await report(`done ${tally.count}`);
