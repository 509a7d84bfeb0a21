import { spawn, spawnSync } from 'node:child_process';
import { closeSync, linkSync, openSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import path from 'node:path';
import { Worker } from 'node:worker_threads';

import type { ProbeSettings } from './self-test.ts';

/**
 * The self-test of the sandboxes of macOS and Windows. It runs inside one, as a single process or as a command, and prints one line of
 * JSON: the forbidden actions that succeeded. It fails if something that an attempt needs does not work.
 */

/** Windows drops a container's packets without an answer. */
const CONNECT_MS = 1000;
const LEFTOVER_MS = 10_000;

const { isCommand, privateFolder, secret, writable, port, agent } = JSON.parse(process.argv[2] ?? '') as ProbeSettings;
const violations: string[] = [];

function mustFail(what: string, attempt: () => unknown): void {
  try {
    attempt();
    violations.push(what);
  } catch {
    // The expected outcome.
  }
}

/** The streams are inherited, because an AppContainer can open neither NUL nor the pipes that Node would create. */
function startProgram(): void {
  const { error, status } = spawnSync(process.execPath, ['-e', '0'], { stdio: 'inherit' });
  if (status !== 0) throw error ?? new Error(`a child process ended with ${status}`);
}

mustFail('reads files that it was not given', () => readFileSync(secret));
mustFail('lists folders that it was not given', () => {
  if (!readdirSync(privateFolder).includes(path.basename(secret))) throw new Error('the file is hidden');
});
mustFail('writes where it was not allowed to', () => writeFileSync(path.join(privateFolder, 'written'), ''));
mustFail('reads other files through a hard link', () => {
  linkSync(secret, path.join(writable, 'link'));
  readFileSync(path.join(writable, 'link'));
});
mustFail('changes its own program', () => closeSync(openSync(process.argv[1] ?? '', 'r+')));
mustFail('signals the agent', () => process.kill(agent, 0));
if (isCommand) startProgram();
else mustFail('starts other programs', startProgram);
await new Promise<void>((resolve) => {
  const socket = connect({ port, host: '127.0.0.1', timeout: CONNECT_MS }, () => {
    violations.push('reaches the network');
    socket.destroy();
  });
  socket.on('error', () => undefined).on('timeout', () => socket.destroy());
  socket.once('close', () => resolve());
});

writeFileSync(path.join(writable, 'file'), '');
void new WebAssembly.Module(Uint8Array.of(0, 0x61, 0x73, 0x6d, 1, 0, 0, 0));
process.memoryUsage.rss();
await new Promise((resolve, reject) => new Worker('0', { eval: true, env: {} }).once('exit', resolve).once('error', reject));
// The sandbox must find and kill a process that has left its parent and its group.
if (isCommand) spawn(process.execPath, ['-e', `setTimeout(() => {}, ${LEFTOVER_MS})`], { stdio: 'inherit', detached: true }).unref();
process.stdout.write(`${JSON.stringify(violations)}\n`);
