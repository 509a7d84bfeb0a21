import path from 'node:path';

import type { Environment } from '#agent/drivers/driver.ts';
import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { remoteArchive } from '#agent/environments/fetch-packs.ts';
import { clientOf, type GridOptions } from '#bin/commands/settings.ts';
import { showJobProgress } from '#bin/terminal/job-progress.ts';
import { note } from '#bin/terminal/print.ts';
import { environmentName } from '#contract/environments/environment-request.ts';
import type { ArchiveSource } from '#runtime/environments/archive.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { sizeText } from '#sdk/client/pack/amounts.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';

import { obtainEnvironment } from './grid-builder.ts';

export interface EnvironmentPlace {
  /** A temporary folder of this run. It holds the environment cache, because concurrent local runs cannot share one. */
  readonly folder: string;
  readonly signal: AbortSignal;
  readonly grid: GridOptions;
}

interface Source {
  readonly tenant: string;
  readonly id: string;
  readonly archive: ArchiveSource;
}

/** Calls `use` with the job's environment, if it has one. It is the one that the grid's shards get. */
export async function withLocalEnvironment<T>(
  job: PackedJob,
  place: EnvironmentPlace & { readonly relocates: boolean },
  use: (environment?: Environment) => Promise<T>,
): Promise<T> {
  const { folder, signal, relocates } = place;
  const source = broughtBy(job) ?? (await builtFor(job, place));
  if (source === undefined) return use();
  const { clock } = realHost();
  const options = { folder: path.join(folder, 'environments'), maxBytes: Number.MAX_SAFE_INTEGER, now: () => clock.wall() };
  const cache = await new EnvironmentCache({ ...options, relocates }).open();
  return cache.with({ ...source, signal }, use);
}

/** The environment that `--bring` has packed from this machine's programs, if the job has one. */
function broughtBy({ spec: { builtEnvironment: built }, objects }: PackedJob): Source | undefined {
  const object = objects.find(({ ref }) => ref.sha256 === built?.archive.sha256);
  if (built === undefined || object === undefined) return undefined;
  const read: ArchiveSource['read'] = async (start, end, take) => {
    for await (const chunk of object.read(start, end)) await take(chunk);
  };
  return { tenant: 'local', id: built.id, archive: { size: object.ref.size, read } };
}

async function builtFor({ spec }: PackedJob, { signal, grid }: EnvironmentPlace): Promise<Source | undefined> {
  if (spec.environment === undefined) return undefined;
  const name = environmentName(spec.environment);
  const { arch } = process;
  if (process.platform !== 'linux' || (arch !== 'x64' && arch !== 'arm64')) {
    throw new GridError('BAD_CONFIGURATION', `the job’s environment (${name}) needs Linux`, { path: '--local', fix: 'leave out --local' });
  }
  note(`the environment (${name}) comes from the grid`);
  const client = clientOf(grid);
  const wanted = { environment: spec.environment, platform: `linux-${arch}`, pools: spec.constraints?.pools } as const;
  const { id, archive, tenant } = await obtainEnvironment(client, wanted, (build) =>
    showJobProgress(client, build, { signal, onlyWaiting: true }),
  );
  note(`downloading the environment: ${sizeText(archive.size)}`);
  const { scheduler } = realHost();
  const transfer = { gridUrl: client.url, signal, after: (ms: number, run: () => void) => scheduler.after(ms, run), random: Math.random };
  return { tenant, id, archive: remoteArchive(archive, transfer) };
}
