import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, openSync, readdirSync, readFileSync, readlinkSync, rmSync, statSync } from 'node:fs';
import { connect } from 'node:net';
import { Worker } from 'node:worker_threads';

/**
 * The self-test of a single-process sandbox. It runs inside one, and prints one line of JSON: the forbidden actions that succeeded. It also
 * uses everything that an attempt needs.
 *
 * Arguments: a file of the agent, and a port on which the agent listens.
 */

const [secret = '', port = ''] = process.argv.slice(2);
const violations: string[] = [];

/** Checks that the sandbox refuses `attempt`. */
function mustFail(what: string, attempt: () => unknown): void {
  try {
    attempt();
    violations.push(what);
  } catch {
    // The expected outcome.
  }
}

mustFail('reads files that it was not given', () => readFileSync(secret));
mustFail('writes where it was not allowed to', () => {
  openSync('/corpgrid-sandbox-test', 'wx');
  rmSync('/corpgrid-sandbox-test');
});
mustFail('changes its own program', () => openSync(import.meta.filename, 'r+'));
mustFail('changes the Node of this machine', () => openSync(process.execPath, 'r+'));
mustFail('changes settings of the kernel', () => openSync('/proc/sys/kernel/core_pattern', 'r+'));
mustFail('changes who may use the devices of this machine', () => chmodSync('/dev/null', statSync('/dev/null').mode));
mustFail('starts other programs', () => {
  const { error } = spawnSync(process.execPath, ['--version']);
  if (error !== undefined) throw error;
});
mustFail('reads the environment of another process', () => {
  if (readFileSync('/proc/1/environ').length === 0) throw new Error('it is empty');
});
mustFail('reaches its sandbox’s first process', () => openSync('/proc/1/exe', 'r'));
// Itself, and bubblewrap.
if (readdirSync('/proc').filter((name) => /^\d+$/.test(name)).length > 2) violations.push('sees other processes');
for (const descriptor of readdirSync('/proc/self/fd')) {
  // The listing's own descriptor is closed by now.
  const file = existsSync(`/proc/self/fd/${descriptor}`) ? readlinkSync(`/proc/self/fd/${descriptor}`) : '';
  if (/^\/(?!dev\/|proc\/)/.test(file)) violations.push(`has ${file} open`);
}
const status = readFileSync('/proc/self/status', 'utf8');
if (!/^CapEff:\s*0+$/m.test(status)) violations.push('has privileges');
if (!/^Seccomp:\s*2$/m.test(status)) violations.push('may use every system call');
await new Promise<void>((resolve) => {
  const socket = connect(Number(port), '127.0.0.1');
  socket.once('connect', () => {
    violations.push('reaches the network');
    socket.destroy();
    resolve();
  });
  socket.once('error', () => resolve());
});

// What every attempt needs.
void new WebAssembly.Module(Uint8Array.of(0, 0x61, 0x73, 0x6d, 1, 0, 0, 0));
process.memoryUsage.rss();
await new Promise((resolve, reject) => {
  const thread = new Worker('0', { eval: true, env: {} });
  thread.once('exit', resolve);
  thread.once('error', reject);
});
process.stdout.write(`${JSON.stringify(violations)}\n`);
