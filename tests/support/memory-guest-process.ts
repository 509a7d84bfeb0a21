/** Runs inside the virtual machine of memory-guest.ts: the agent's driver and its rules for suspended memory, without a coordinator. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { globSync, mkdtempSync } from 'node:fs';
import { freemem, totalmem } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';

import type { RunningProcess } from '#agent/drivers/driver.ts';
import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { toRelease } from '#agent/link/kept-memory.ts';
import { mayPageOut, Paging } from '#agent/link/paging.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';
import { realHost } from '#runtime/host.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

import type { Allocation } from './memory-guest.ts';
import { runCommand } from './run-command.ts';

const folder = mkdtempSync('/tmp/agent-');
const driver = createProcessDriver({ host: realHost(), sandbox: (await findSandbox()).sandbox, gpus: null, trialFolder: folder });
const vitals = { ...UNKNOWN_VITALS, owner: 'present' } as const;
const fill = (share: number): string => `my $data = "x"; $data x= ${Math.round(share * totalmem())};`;

async function allocate(): Promise<Allocation> {
  const started = performance.now();
  const [code] = await once(spawn('sh', ['-c', `echo 0 >/sys/fs/cgroup/cgroup.procs && exec perl -e '${fill(0.8)}'`]), 'exit');
  return { seconds: (performance.now() - started) / 1_000, survived: code === 0 };
}

async function besideJob({ credentials, waits = false }: { credentials?: Uint8Array; waits?: boolean } = {}): Promise<Allocation> {
  const [abort, ready, paging] = [new AbortController(), Promise.withResolvers<void>(), new Paging()];
  let [running, swappedBytes, earlierFreeBytes] = [undefined as RunningProcess | undefined, 0, 0];
  const finished = runCommand(driver, folder, {
    run: ['perl', '-e', `${fill(0.5)} print STDERR "ready\\n"; sleep 3; print index($data, "\\0") < 0 ? "continued" : "damaged"`],
    limits: { timeoutSeconds: 200, memoryMiB: 1024 },
    signal: abort.signal,
    log: () => ready.resolve(),
    started: (it) => (running = it),
  });
  await Promise.race([ready.promise, finished]);
  running?.pause();
  const isAllowed = mayPageOut({ process: { access: { credentials } } } as never, vitals);
  function review(): void {
    if (isAllowed) paging.review(running?.sandbox?.(), freemem() / totalmem());
    const { residentBytes } = paging;
    const attempt = { bytes: 0.5 * totalmem(), residentBytes, ranMs: 0, suspendedMs: 0, gpus: [] };
    for (const file of globSync('/sys/fs/cgroup/agent/job-*/memory.swap.current'))
      swappedBytes = Math.max(swappedBytes, Number(readKernelFile(file)));
    if (toRelease([attempt], { vitals, gpus: [], memoryBytes: totalmem(), freeBytes: freemem(), earlierFreeBytes }).length > 0)
      abort.abort();
    earlierFreeBytes = freemem();
  }
  review();
  const heartbeat = setInterval(review, 1_000);
  if (waits) while (paging.residentBytes === undefined) await sleep(100);
  const allocation = await allocate();
  clearInterval(heartbeat);
  running?.resume();
  const { result, output } = await finished;
  return {
    ...allocation,
    swappedBytes,
    job: result.ok ? output : abort.signal.aborted || result.machineFailed ? 'released' : result.reason,
  };
}

// The first allocation makes the host provide the guest's memory.
await allocate();
const found = { alone: await allocate(), noSwap: await besideJob() };
execFileSync('/busybox', ['swapon', '/dev/vda']);
const withSwap = {
  swap: await besideJob({ waits: true }),
  whilePaging: await besideJob(),
  secrets: await besideJob({ credentials: new Uint8Array(1) }),
};
process.stdout.write(`@found ${JSON.stringify({ ...found, ...withSwap })}\n`);
await driver.close();
