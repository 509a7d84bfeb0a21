// Shows on stderr that a long step is still running. Plain JavaScript for Node 20: it is needed before anything is installed.
import { isatty } from 'node:tty';
import { Worker } from 'node:worker_threads';

const EVERY_MS = 4_000;

/** A thread writes the lines, because installations and builds block the main thread. It ends when its own flag is set. */
const REPORTER = `
const { writeSync } = require('node:fs');
const { flags, latest, id, text, since, everyMs, isTerminal } = require('node:worker_threads').workerData;
for (let due = since + everyMs; Atomics.wait(flags, 0, 0, Math.max(0, due - Date.now())) === 'timed-out'; ) {
  const isInnermost = Atomics.load(latest, 0) === id;
  due = Date.now() + (isInnermost ? everyMs : everyMs / 4);
  if (!isInnermost) continue;
  const line = '  still ' + text + ' (' + Math.round((Date.now() - since) / 1000) + ' s)';
  Atomics.store(flags, 1, 1);
  writeSync(2, isTerminal ? '\\x1b[2K' + line + '\\r' : line + '\\n');
}`;

/** The id of the innermost step, which alone reports. */
const latest = new Int32Array(new SharedArrayBuffer(4));

/** report-wait.d.ts documents it. */
export function reportWait(text, everyMs = EVERY_MS) {
  const outer = Atomics.add(latest, 0, 1);
  /** Whether the step has ended, and whether a line was written. */
  const flags = new Int32Array(new SharedArrayBuffer(8));
  const isTerminal = isatty(2);
  const workerData = { flags, latest, id: outer + 1, text, since: Date.now(), everyMs, isTerminal };
  // A closed stderr must not end the step.
  new Worker(REPORTER, { eval: true, execArgv: [], workerData }).on('error', () => {}).unref();
  return () => {
    Atomics.store(flags, 0, 1);
    Atomics.notify(flags, 0);
    Atomics.store(latest, 0, outer);
    if (isTerminal && Atomics.load(flags, 1) === 1) process.stderr.write('\x1b[2K');
  };
}

export function whileReporting(text, step) {
  const end = reportWait(text);
  try {
    return step();
  } finally {
    end();
  }
}
