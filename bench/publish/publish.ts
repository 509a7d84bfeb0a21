import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

import { MIB } from '#contract/primitives.ts';
import { startWaitingJob } from '#tests/support/entered-jobs.ts';
import { startGrid } from '#tests/support/grid.ts';
import { portServers } from '#tests/support/port-servers.ts';
import { CORPGRID } from '#tests/support/run-corpgrid.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, rounded } from '../benchmark.ts';
import { usageOf } from '../support/process-usage.ts';
import { absentTools } from '../support/tools.ts';
import { forwardWithSsh } from './ssh-forward.ts';

const dial = (port = 0): Socket => connect({ host: '127.0.0.1', port, noDelay: true });

/** The median for 64 bytes, in the second half of the time. */
async function roundTripMs([echo]: readonly number[], ms: number): Promise<number> {
  const socket = dial(echo);
  const times: number[] = [];
  for (const end = performance.now() + ms; performance.now() < end;) {
    const start = performance.now();
    socket.write(Buffer.alloc(64));
    await once(socket, 'data');
    if (start > end - ms / 2) times.push(performance.now() - start);
  }
  socket.destroy();
  return times.sort((a, b) => a - b)[times.length >> 1] ?? Number.NaN;
}

async function downMBps([, source]: readonly number[], ms: number): Promise<number> {
  const socket = dial(source).resume();
  await sleep(ms);
  return socket.destroy().bytesRead / ms / 1_000;
}

async function upMBps([, , sink]: readonly number[], ms: number): Promise<number> {
  const socket = dial(sink).resume();
  const block = Buffer.alloc(MIB);
  const start = performance.now();
  while (performance.now() < start + ms) await new Promise((resolve) => socket.write(block, resolve));
  await once(socket.end(), 'close');
  return socket.bytesWritten / (performance.now() - start) / 1_000;
}

async function run({ quick, note }: BenchmarkOptions): Promise<Findings> {
  const ms = quick ? 3_000 : 10_000;
  const grid = await startGrid({ more: ['--tls', 'auto'] });
  const ends: (() => void)[] = [];
  try {
    const agent = await grid.startAgent('server', { dedicated: true });
    const job = await startWaitingJob(grid.url, grid.adminKey, { run: portServers(8_100) });
    const env = { ...process.env, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, CORPGRID_PIN: grid.pin };
    const flags = [8_100, 8_101, 8_102].flatMap((port) => ['--publish', `0:${port}`]);
    const cli = spawn(process.execPath, [CORPGRID, 'exec', job.id, '--json', ...flags], { env });
    ends.push(() => cli.kill());
    const { ports } = JSON.parse(String((await once(cli.stdout, 'data'))[0])) as { ports: { local: number }[] };
    const own = ports.map(({ local }) => local);
    const absent = absentTools('sshd');
    const ssh = absent === undefined ? await forwardWithSsh(grid.folder, (end) => ends.push(end)) : undefined;
    const pids = { coordinator: grid.coordinator.pid, agent: agent.pid, cli: cli.pid ?? 0 };
    const figures: Record<string, number> = {};
    const ratios: Record<string, number> = {};
    for (const [name, measure] of Object.entries({ roundTripMs, downMBps, upMBps })) {
      note(name);
      const cpuBefore = Object.entries(pids).map(([part, pid]) => ({ part, pid, seconds: usageOf([pid]).cpuSeconds }));
      const value = await measure(own, ms);
      for (const { part, pid, seconds } of cpuBefore)
        figures[`${name}.${part}Cores`] = rounded(((usageOf([pid]).cpuSeconds - seconds) * 1_000) / ms);
      figures[name] = rounded(value);
      if (ssh === undefined) continue;
      const peer = await measure(ssh, ms);
      figures[`ssh.${name}`] = rounded(peer);
      ratios[`${name}OfSsh`] = rounded(value / peer);
    }
    note('a reader that has stopped');
    const residentMB = (): number => usageOf(Object.values(pids)).megabytes;
    const before = residentMB();
    const stopped = dial(own[1]);
    await sleep(ms);
    figures['stoppedReaderGrowthMB'] = rounded(residentMB() - before);
    stopped.destroy();
    const speeds = { roundTripMsOfSsh: { atMost: 2 }, downMBpsOfSsh: { atLeast: 0.5 }, upMBpsOfSsh: { atLeast: 0.5 } };
    return { figures, ratios, targets: { ...speeds, stoppedReaderGrowthMB: { atMost: 32 } }, absent: absent ?? {} };
  } finally {
    for (const end of ends) end();
    await grid.end();
  }
}

export const publish: Benchmark = { about: 'a published port over TLS, beside `ssh -L` through a jump host', run };
