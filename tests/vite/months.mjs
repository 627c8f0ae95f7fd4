// A site that begins with the example of 0.1.6, gets this one, and then runs for two months. Each step continues the last one.

import assert from "node:assert/strict";
import { PASSWORD } from "./device.mjs";
import { eventually } from "./program.mjs";

async function theTasksOfTheLastReleaseRemain({ site, release, phone, laptop }) {
    await laptop.enter("Sign up", "ada");
    for (const title of ["kept", "renamed", "both", "deleted", "trashed"]) await laptop.add(title);
    await phone.enter("Log in", "ada");
    await phone.shows("kept", "renamed", "both", "deleted", "trashed");

    await phone.setOnline(false);
    await phone.tick("kept");
    await phone.append("renamed", " offline");
    await phone.append("both", " on the phone");
    await phone.click("Delete", phone.row("deleted"));
    await phone.add("unsent");
    await phone.shows("✓kept", "renamed offline", "both on the phone", "trashed", "unsent");

    await site.deploy(release);
    await laptop.update();
    await laptop.shows("kept", "renamed", "both", "deleted", "trashed");
    await laptop.append("both", " on the laptop");
    await laptop.click("Delete", laptop.row("trashed"));
    await laptop.hasInTrash("trashed");
    await laptop.says(/Synced\s/);

    // The phone gets the new page before it can send its changes.
    phone.link.blocksWebSockets = true;
    await phone.setOnline(true);
    await phone.page.evaluate(async () => void (await navigator.serviceWorker.getRegistration()).update());
    await phone.update();
    await phone.shows("✓kept", "renamed offline", "both on the phone", "trashed", "unsent");

    phone.link.blocksWebSockets = false;
    for (const device of [phone, laptop]) await showsAllTasks(device, { trash: ["deleted", "trashed"] });
}

async function showsAllTasks(device, { trash = [], more = [] } = {}) {
    await eventually(async () => {
        const [kept, renamed, both, ...others] = await device.titles();
        assert.deepEqual([kept, renamed, ...others], ["✓kept", "renamed offline", "unsent", ...more]);
        assert.match(both, /^both( on the phone on the laptop| on the laptop on the phone)$/);
    });
    await device.hasInTrash(...trash);
}

async function aLoginInUseIsRenewed({ site, phone, laptop }) {
    await phone.setOnline(false);
    const unused = await phone.login();

    await site.restart({ daysAhead: 20 });
    await Promise.all([laptop.page.waitForResponse("**/api/renew"), laptop.page.reload()]);
    await site.restart({ daysAhead: 45 });
    assert.equal((await site.post("invite", await laptop.login())).status, 200);
    assert.equal((await site.post("invite", unused)).status, 401);
}

async function aLateLoginShowsNothingForDevelopers({ phone }) {
    await phone.setOnline(true);
    await phone.says(/login has expired/);
    await phone.enter("Log in", "ada", PASSWORD);
    await phone.page.locator("#login").waitFor({ state: "hidden" });

    const shown = new Set();
    await eventually(async () => {
        for (const text of await phone.page.locator(".notice:visible").allInnerTexts()) shown.add(text);
        assert.equal(await phone.page.textContent("output"), "Synced");
    });
    assert.deepEqual([...shown], []);
    await showsAllTasks(phone, { trash: ["deleted", "trashed"] });
}

/** Only the clock of the server is ahead, so the pages would still show that trash. */
async function oldTrashIsRemovedForGood({ site, phone, laptop }) {
    await laptop.setOnline(false);
    await site.restart({ daysAhead: 62 });
    await phone.page.reload();
    await showsAllTasks(phone);

    await site.restart({ daysAhead: 62 });
    await laptop.setOnline(true);
    await laptop.says(/login has expired/);
    await laptop.enter("Log in", "ada");
    await laptop.add("last");
    await phone.row("last").waitFor();
    await showsAllTasks(phone, { more: ["last"] });
    await showsAllTasks(laptop, { more: ["last"] });
}

export const steps = [theTasksOfTheLastReleaseRemain, aLoginInUseIsRenewed, aLateLoginShowsNothingForDevelopers, oldTrashIsRemovedForGood];
