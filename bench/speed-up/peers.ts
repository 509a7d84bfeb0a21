import { fork, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { writeCompanyCertificate } from '#tests/support/company-certificate.ts';
import { pidOf } from '#tests/support/process-list.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { measure } from '../commands/measure.ts';
import { cpuMsOf } from '../support/process-usage.ts';
import { startSshd } from '../support/sshd.ts';
import { checkOutputs, type Inputs, SCRIPT } from './file-job.ts';

export const PEER_SLOTS = 2;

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

/** The CPU time of each bare program for a shard. A client's includes the start of Node, as that of the CLI does. */
export async function bareCosts(
  { folder, stems }: Inputs,
  withTls: boolean,
): Promise<Record<'mainThread' | 'server' | 'client' | 'agent', number>> {
  const scratch = mkdtempSync(`${folder}-bare-`);
  const tls = withTls ? await writeCompanyCertificate(scratch) : undefined;
  const program = (name: string): string => path.join(import.meta.dirname, `bare-${name}.main.ts`);
  using server = fork(program('server'), [path.join(scratch, 'store'), ...(tls ? [tls.certFile, tls.keyFile] : [])]);
  const [port] = (await once(server, 'message')) as [number];

  async function transfer(some: readonly string[]): Promise<{ whole: number; working: number }> {
    const url = `${tls ? 'https' : 'http'}://127.0.0.1:${port}`;
    const args = [program('client'), url, folder, mkdtempSync(path.join(scratch, 'results-')), ...some.map((stem) => `${stem}.in`)];
    const before = cpuMsOf(process.pid).endedChildren;
    const { stdout } = await measure(process.execPath, args, { cwd: scratch, env: tls ? { NODE_EXTRA_CA_CERTS: tls.caFile } : {} });
    return { whole: cpuMsOf(process.pid).endedChildren - before, working: Number(stdout) };
  }
  await transfer(stems.slice(0, stems.length / 10));
  const before = cpuMsOf(pidOf(server));
  const client = await transfer(stems);
  const agent = await transfer(stems);
  const after = cpuMsOf(pidOf(server));
  rmSync(scratch, { recursive: true });
  return {
    mainThread: (after.mainThread - before.mainThread) / stems.length,
    server: (after.threads - before.threads) / stems.length,
    client: client.whole / stems.length,
    agent: agent.working / stems.length,
  };
}
