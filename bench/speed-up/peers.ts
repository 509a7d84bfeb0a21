import { fork, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { type IncomingMessage, request } from 'node:http';
import path from 'node:path';

import { pidOf } from '#tests/support/process-list.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { measure } from '../commands/measure.ts';
import { cpuMsOf } from '../support/process-usage.ts';
import { startSshd } from '../support/sshd.ts';
import { checkOutputs, type Inputs, SCRIPT } from './file-job.ts';

export const PEER_SLOTS = 2;
const BARE_CONNECTIONS = 8;

/** Copies the inputs to another folder, runs the commands there, and copies the outputs back. */
export async function rsyncSeconds(inputs: Inputs): Promise<number> {
  const cwd = mkdtempSync(`${inputs.folder}-rsync-`);
  writeFileSync(path.join(cwd, 'stems'), inputs.stems.join('\n'));
  const script = `rsync -a --exclude results "$0/" work
    (cd work; xargs -a ../stems -P ${PEER_SLOTS} -I {stem} sh -c "$1")
    rsync -a --exclude '*.in' work/ results
    sync --file-system .`;
  await measure('sync', ['--file-system', '.'], { cwd });
  const { seconds } = await measure('sh', ['-ec', script, inputs.folder, SCRIPT], { cwd });
  checkOutputs(inputs, path.join(cwd, 'results'));
  return seconds;
}

/** GNU parallel's time for each further file, without its start, over an SSH connection that is already open. */
export async function parallelSecondsPerFile({ folder, stems }: Inputs, count: number): Promise<number> {
  const remote = mkdtempSync(`${folder}-parallel-`);
  await using sshd = await startSshd(remote);
  const socket = path.join(remote, 'ssh');
  const options = ['-F', sshd.clientConfig, '-S', socket];
  using _connection = spawn('ssh', [...options, '-M', '-N', 'worker'], { stdio: 'ignore' });
  await waitUntil('the shared SSH connection is open', () => existsSync(socket));

  async function secondsFor(some: readonly string[]): Promise<number> {
    const login = ['--ssh', ['ssh', ...options].join(' '), '--sshlogin', `${PEER_SLOTS}/worker`, '--workdir', remote];
    const job = ['--trc', '{.}.out', '--return', '{.}.t', SCRIPT.replaceAll('{stem}', '{.}'), ':::', ...some.map((stem) => `${stem}.in`)];
    const { seconds } = await measure('parallel', ['--plain', ...login, ...job], { cwd: folder, env: { HOME: remote } });
    checkOutputs({ folder, stems: some }, folder);
    return seconds;
  }
  // The first run also probes the shell's limits.
  await secondsFor(stems.slice(0, 1));
  const start = await secondsFor(stems.slice(1, 1 + PEER_SLOTS));
  const rest = stems.slice(1 + PEER_SLOTS).slice(0, PEER_SLOTS + count);
  return ((await secondsFor(rest)) - start) / (rest.length - PEER_SLOTS);
}

/** The bare server's CPU time for a shard, which is two uploads and two downloads. */
export async function bareServerCosts({ folder, stems }: Inputs): Promise<{ mainMs: number; wholeMs: number }> {
  using server = fork(path.join(import.meta.dirname, 'bare-server.main.ts'), [`${folder}-bare`]);
  const [port] = (await once(server, 'message')) as [number];

  async function send(method: string, name: string, body?: Buffer): Promise<Buffer> {
    const [response] = (await once(request({ host: '127.0.0.1', port, method, path: name }).end(body), 'response')) as [IncomingMessage];
    return Buffer.concat(await response.toArray());
  }
  async function transfer(some: readonly string[]): Promise<void> {
    const queue = [...some, ...some].values();
    const connections = Array.from({ length: BARE_CONNECTIONS }, async () => {
      for (const stem of queue) {
        const bytes = readFileSync(path.join(folder, `${stem}.in`));
        const name = String(await send('PUT', '/', bytes));
        if (!bytes.equals(await send('GET', name))) throw new Error(`the bare server returned wrong bytes for ${stem}`);
      }
    });
    await Promise.all(connections);
  }
  await transfer(stems.slice(0, stems.length / 10));
  const before = cpuMsOf(pidOf(server));
  await transfer(stems);
  const after = cpuMsOf(pidOf(server));
  return { mainMs: (after.mainThread - before.mainThread) / stems.length, wholeMs: (after.threads - before.threads) / stems.length };
}
