// Runs the `EventSource` code of the HTTP guide against a server that fails in the ways of a restart.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import test from "node:test";

const guide = readFileSync(new URL("../../netabase/docs/clients/http.md", import.meta.url), "utf8");
const code = guide.match(/^```js\n(.*?)^```$/ms)[1];

function stream(response, events) {
    response.writeHead(200, { "content-type": "text/event-stream" });
    response.end(`retry: 1\n${events}`);
}

test("the page of the guide shows new records after a 502 and after a problem", { timeout: 60_000 }, async (t) => {
    const answers = [
        (response) => stream(response, "event: record\ndata: 1\n\n"),
        (response) => response.writeHead(502).end(),
        (response) => stream(response, "event: problem\ndata: {}\n\n"),
        (response) => stream(response, "event: record\ndata: 2\n\n"),
    ];
    const server = createServer((_, response) => answers.shift()?.(response)).listen(0, "127.0.0.1");
    await once(server, "listening");
    const sources = [];
    t.after(() => {
        sources.forEach((source) => source.close());
        server.close().closeAllConnections();
    });

    const calls = [];
    await new Promise((resolve) => {
        const page = {
            api: `http://127.0.0.1:${server.address().port}`,
            token: "token",
            EventSource: class extends EventSource {
                constructor(url) {
                    super(url);
                    sources.push(this);
                }
            },
            setTimeout: (call) => setImmediate(call),
            removeAll: () => calls.push("empty"),
            showOffline: () => calls.push("offline"),
            show: (record) => (record === 2 ? resolve() : calls.push(record)),
        };
        new Function(...Object.keys(page), code)(...Object.values(page));
    });
    assert.deepEqual(calls, ["empty", 1, "offline", "empty", "offline", "empty"]);
});
