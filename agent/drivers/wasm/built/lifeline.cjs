// Made by `npm run build:child`; change the sources instead.
"use strict";
let node_fs = require("node:fs");
let node_net = require("node:net");
let node_worker_threads = require("node:worker_threads");
// runtime/os/memory-watch.ts
var LOOK_EVERY_MS = 200;
function watchMemory({ limit, used = () => process.memoryUsage.rss(), exceeded }) {
	setInterval(() => {
		const bytes = used();
		if (bytes > limit()) exceeded(bytes);
	}, LOOK_EVERY_MS);
}
// agent/drivers/wasm/lifeline.ts
var VERDICT = 1;
var { wanted, processMiB } = node_worker_threads.workerData;
var lifeline = new node_net.Socket({
	fd: 0,
	readable: true,
	writable: false
});
lifeline.on("data", () => Atomics.store(new Int32Array(wanted), 0, 1));
lifeline.on("error", die);
lifeline.on("close", die);
watchMemory({
	limit: () => processMiB * 1024 * 1024,
	exceeded: outgrown
});
function outgrown(used) {
	const reason = `the attempt's process took ${Math.round(used / 1024 / 1024)} MiB of memory`;
	(0, node_fs.writeSync)(VERDICT, `${JSON.stringify({
		ok: false,
		reason
	})}\n`);
	die();
}
function die() {
	process.kill(process.pid, "SIGKILL");
}
