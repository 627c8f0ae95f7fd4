// The worker of the package, with a network that `setOnline` of app.js switches. Chromium's own offline mode leaves WebSockets open.

import "./netabase_worker.js";

/** @type {WebSocket[]} */
const sockets = [];
let isOnline = true;

function closeIfOffline() {
    if (!isOnline) sockets.splice(0).forEach((socket) => socket.close());
}

globalThis.WebSocket = class extends WebSocket {
    /** @param {string} address */
    constructor(address) {
        super(address);
        sockets.push(this);
        closeIfOffline();
    }
};

const network = new BroadcastChannel("network");
network.onmessage = ({ data }) => {
    isOnline = data;
    closeIfOffline();
    network.postMessage(null);
};
