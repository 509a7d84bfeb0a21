import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';

import { objectBytes } from '#agent/bundle/fetch-object.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import type { Body } from '#contract/primitives.ts';
import { messageOf } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { openDiskObjects } from '#runtime/objects/disk-objects.ts';

import { type BenchmarkOptions, type Findings, rounded, type Target } from '../benchmark.ts';
import { startThrottledProxy } from './throttled-proxy.ts';

/** Runs the coordinator's disk store and the agent's download code. Whole agents would wait for the shared cores instead of the links. */

/** In bytes per second, and so low that a busy machine reaches them too. */
interface Network {
  readonly storeRate: number;
  readonly machineRate: (index: number) => number;
}

const MACHINES = 20;
/** This process does all the work, and pauses for long on a busy machine. A link starts without credit, so its mean rate still holds. */
const MAX_BURST_MS = 2_000;
const GIGABIT = 125e6;
const NETWORKS: Readonly<Record<string, Network>> = {
  fast: { storeRate: 10e6, machineRate: () => GIGABIT },
  slow: { storeRate: GIGABIT, machineRate: () => 0.5e6 },
  mixed: { storeRate: 10e6, machineRate: (index) => (index % 4 === 0 ? 0.4e6 : GIGABIT) },
};

const { clock, scheduler } = realHost();

async function secondsOfDownload(body: Body, gridUrl: string): Promise<number> {
  const { signal } = new AbortController();
  const transfer: Transfer = { gridUrl, signal, random: Math.random, after: (ms, run) => scheduler.after(ms, run) };
  const startedAt = performance.now();
  await finished(Readable.from(objectBytes(body, transfer)).resume());
  return (performance.now() - startedAt) / 1000;
}

export async function downloadFromStore({ quick, note }: BenchmarkOptions): Promise<Findings> {
  const size = quick ? 3e6 : 20e6;
  await using stack = new AsyncDisposableStack();
  const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-downloads-'));
  stack.defer(() => rm(folder, { recursive: true }));
  const onDefect = (error: unknown): void => note(messageOf(error));
  const objects = await openDiskObjects({ folder, secret: randomBytes(32), baseUrl: () => '', clock, onDefect });
  const server = stack.use(createServer((request, response) => void objects.handle(request, response)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const storeUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const object = await objects.put(randomBytes(size));
  const body = { ...object, get: await objects.presignGet(object, 3_600) };

  const figures: Record<string, number> = { machines: MACHINES, objectMB: size / 1e6 };
  const ratios: Record<string, number> = {};
  const targets: Record<string, Target> = {};
  for (const [name, { storeRate, machineRate }] of Object.entries(NETWORKS)) {
    note(`${MACHINES} machines with ${name} links`);
    await using proxy = await startThrottledProxy(storeUrl, storeRate, MAX_BURST_MS);
    const rates = Array.from({ length: MACHINES }, (_, index) => machineRate(index));
    const urls = await Promise.all(rates.map((rate) => proxy.urlBehind(rate)));
    const seconds = await Promise.all(urls.map((url) => secondsOfDownload(body, url)));
    const linkSeconds = size / Math.min(storeRate / MACHINES, ...rates);
    figures[`${name}FirstSeconds`] = rounded(Math.min(...seconds));
    figures[`${name}LastSeconds`] = rounded(Math.max(...seconds));
    ratios[`${name}LastOfLink`] = rounded(Math.max(...seconds) / linkSeconds);
    targets[`${name}LastOfLink`] = { atMost: 1.1 };
  }
  return { figures, ratios, targets, absent: {} };
}
