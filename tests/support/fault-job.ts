import { randomUUID } from 'node:crypto';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { createWasmDriver } from '#agent/drivers/wasm/wasm-driver.ts';
import { bareProcess } from '#agent/sandbox/sandbox.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { argumentsOf, JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { isOver } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** A picture that is small enough for a test, with tiles that take long enough for a fault to interrupt one. */
export interface Picture {
  readonly side: number;
  readonly tile: number;
  /** The number of paths per pixel, which determines how long a tile takes. */
  readonly samples: number;
  /** Default 2. */
  readonly quorum?: number;
}

/** The expected outputs of a picture's job. */
export interface Painted {
  readonly tiles: readonly Uint8Array[];
  readonly result: Uint8Array;
}

const MODULE = path.join(path.dirname(path.dirname(import.meta.dirname)), 'examples', 'render', 'render.wasm');
/** The timeout for a job that suffers a fault. It takes half a minute on two idle cores. */
const OVER_WITHIN_MS = 300_000;
/** The number of concurrent attempts when rendering without a grid. */
const AT_ONCE = 2;

async function specOf({ side, tile, samples, quorum = 2 }: Picture): Promise<JobSpec> {
  const bytes = await readFile(MODULE);
  const module = { sha256: sha256Hex(bytes), size: bytes.length };
  const size = ['--width', String(side), '--height', String(side), '--tile', String(tile)];
  return JobSpec.parse({
    version: 1,
    name: 'fault',
    kind: 'wasm',
    module,
    args: [...size, '--samples', String(samples), '--shard', '{shard}'],
    shards: { count: Math.ceil(side / tile) ** 2 },
    merge: { module, args: ['merge', ...size] },
    limits: { memoryMiB: 64, timeoutSeconds: 60, outputMiB: 1 },
    quorum,
  });
}

export async function submitPicture(client: GridClient, picture: Picture, id: string = randomUUID()): Promise<string> {
  const spec = await specOf(picture);
  if (spec.module !== undefined) await client.upload(spec.module, { file: MODULE });
  return (await client.submit({ id, spec })).id;
}

/** Renders the reference result without a grid: each shard once, with a local driver and no faults. */
export async function paintAlone(picture: Picture): Promise<Painted> {
  const spec = await specOf(picture);
  const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-alone-'));
  const driver = createWasmDriver({ host: realHost(), sandbox: bareProcess });

  async function run(index: number, input: Uint8Array): Promise<Uint8Array> {
    const place = path.join(folder, String(index));
    await mkdir(place);
    const [inputPath, outputPath] = [path.join(place, 'input'), path.join(place, 'output')];
    await writeFile(inputPath, input);
    const request = { modulePath: MODULE, args: argumentsOf(spec, index), inputPath, outputPath, limits: spec.limits };
    const done = await driver.run({ ...request, signal: new AbortController().signal });
    if (!done.ok) throw new Error(`shard ${index} without a grid: ${done.reason}`);
    return readFile(outputPath);
  }

  try {
    const shards = mapShardCount(spec);
    const tiles: Uint8Array[] = [];
    let next = 0;
    const painter = async (): Promise<void> => {
      for (let index = next++; index < shards; index = next++) tiles[index] = await run(index, new Uint8Array());
    };
    await Promise.all(Array.from({ length: AT_ONCE }, painter));
    return { tiles, result: await run(shards, framed(tiles)) };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** The input format of the merge shard: each part is prefixed with its length. */
function framed(parts: readonly Uint8Array[]): Uint8Array {
  return Buffer.concat(
    parts.flatMap((part) => {
      const length = Buffer.alloc(4);
      length.writeUInt32LE(part.length);
      return [length, part];
    }),
  );
}

/** Waits until some shards are accepted and others are running, which is when a fault should be injected. */
export async function untilMidJob(client: GridClient, id: string): Promise<void> {
  await waitUntil('the job is running', async () => {
    const { state, counts } = await client.job(id);
    if (state !== 'queued' && state !== 'running') throw new Error(`the job is ${state} before the fault could be injected`);
    return counts.provisional >= 2 && counts.leased + counts.voting > 0;
  });
}

/** Waits for the job to end, through outages of the coordinator or the database, and returns its last summary. */
export async function untilOver(client: GridClient, id: string): Promise<JobSummary> {
  let last: JobSummary | undefined;
  let trouble = '';
  try {
    await waitUntil(
      'the job has ended',
      async () => {
        try {
          last = await client.job(id);
          return isOver(last);
        } catch (error) {
          if (!(error instanceof GridError) || error.status < 500) throw error;
          trouble = error.message;
          return false;
        }
      },
      OVER_WITHIN_MS,
      // More frequent requests would take the cores from the job, which has a lower priority.
      200,
    );
  } catch (error) {
    throw new Error(`the job did not end: ${JSON.stringify(last)} ${trouble}`, { cause: error });
  }
  if (last === undefined) throw new Error('the final state of the job was not reported');
  return last;
}
