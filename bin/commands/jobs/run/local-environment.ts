import path from 'node:path';

import type { Environment } from '#agent/drivers/driver.ts';
import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { remoteArchive } from '#agent/environments/fetch-packs.ts';
import { clientOf, type GridOptions } from '#bin/commands/settings.ts';
import { CLI } from '#bin/terminal/cli-name.ts';
import { showJobProgress } from '#bin/terminal/job-progress.ts';
import { note } from '#bin/terminal/print.ts';
import type { ProvidedEnvironment, WantedEnvironment } from '#contract/api/environments.ts';
import { environmentName } from '#contract/environments/environment-request.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { sizeText } from '#sdk/client/pack/amounts.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';

export interface EnvironmentPlace {
  /** A temporary folder of this run. A cache that outlived it could not be shared with other local runs. */
  readonly folder: string;
  readonly signal: AbortSignal;
  readonly grid: GridOptions;
}

/** Calls `use` with the job's environment, if it has one. It comes from the grid's cache, so it is the one that the grid's shards get. */
export async function withLocalEnvironment<T>(
  { spec }: PackedJob,
  { folder, signal, grid, relocates }: EnvironmentPlace & { readonly relocates: boolean },
  use: (environment?: Environment) => Promise<T>,
): Promise<T> {
  if (spec.environment === undefined) return use();
  const name = environmentName(spec.environment);
  const { arch } = process;
  if (process.platform !== 'linux' || (arch !== 'x64' && arch !== 'arm64')) {
    throw new GridError('BAD_CONFIGURATION', `the job’s environment (${name}) needs Linux`, { path: '--local', fix: 'leave out --local' });
  }
  note(`the environment (${name}) comes from the grid`);
  const client = clientOf(grid);
  const wanted = { environment: spec.environment, platform: `linux-${arch}`, pools: spec.constraints?.pools } as const;
  const { id, archive, tenant } = await obtain(client, wanted, signal);
  note(`downloading the environment: ${sizeText(archive.size)}`);
  const { scheduler, clock } = realHost();
  const transfer = { gridUrl: client.url, signal, after: (ms: number, run: () => void) => scheduler.after(ms, run), random: Math.random };
  const options = { folder: path.join(folder, 'environments'), maxBytes: Number.MAX_SAFE_INTEGER, now: () => clock.wall() };
  const cache = await new EnvironmentCache({ ...options, relocates }).open();
  return cache.with({ tenant, id, archive: remoteArchive(archive, transfer), signal }, use);
}

async function obtain(
  client: GridClient,
  wanted: WantedEnvironment,
  signal: AbortSignal,
): Promise<NonNullable<ProvidedEnvironment['order']>> {
  for (;;) {
    const { order, build } = await client.provideEnvironment(wanted);
    if (order !== undefined) return order;
    note(`waiting for its build: ${CLI} logs ${shortId(build)} --follow`);
    const { state, reasons } = await showJobProgress(client, build, { signal, onlyWaiting: true });
    if (state === 'done') continue;
    throw new GridError('CONFLICT', `the environment could not be built: ${reasons[0]?.reason ?? `its build is ${state}`}`, {
      fix: `its build: corpgrid logs ${shortId(build)} --stdout --stderr`,
    });
  }
}
