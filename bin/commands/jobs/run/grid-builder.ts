import { clientOf, type GridOptions } from '#bin/commands/settings.ts';
import { CLI } from '#bin/terminal/cli-name.ts';
import { showJobProgress } from '#bin/terminal/job-progress.ts';
import { note, onOneLine } from '#bin/terminal/print.ts';
import type { ProvidedEnvironment, WantedEnvironment } from '#contract/api/environments.ts';
import { REPLACED_BUILD } from '#contract/api/environments.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { NoBuilder } from '#sdk/client/pack/environment/packed-environment.ts';
import type { EnvironmentBuilder } from '#sdk/client/pack/packing.ts';

/** The `--why` reasons for which the CLI gives up on a build. It does wait for a builder that is only busy. */
const UNAVAILABLE: ReadonlySet<string> = new Set(['absent', 'draining', 'paused', 'hours']);

/** Waits until the grid has the environment. `follow` returns a build job when it has ended. @throws GridError CONFLICT if it has failed */
export async function obtainEnvironment(
  client: GridClient,
  wanted: WantedEnvironment,
  follow: (build: string) => Promise<JobSummary>,
): Promise<NonNullable<ProvidedEnvironment['order']>> {
  for (;;) {
    const { order, build } = await client.provideEnvironment(wanted);
    if (order !== undefined) return order;
    note(`waiting for its build: ${CLI} logs ${shortId(build)} --follow`);
    const { state, reasons } = await follow(build);
    if (state === 'done' || reasons.some(({ reason }) => reason === REPLACED_BUILD)) continue;
    throw new GridError('CONFLICT', `the environment could not be built: ${reasons[0]?.reason ?? `its build is ${state}`}`, {
      fix: `its build: corpgrid logs ${shortId(build)} --stdout --stderr`,
    });
  }
}

/** @throws GridError if no device can run the build now */
async function followIfPossible(client: GridClient, build: string): Promise<JobSummary> {
  const impossible = new AbortController();
  function onJob({ waiting }: JobSummary): void {
    if (waiting === undefined || (waiting.status !== 'unplaceable' && !UNAVAILABLE.has(waiting.reason))) return;
    impossible.abort(new NoBuilder('CONFLICT', `nothing can build it now (${waiting.text})`));
  }
  return showJobProgress(client, build, { signal: impossible.signal, onJob }).finally(() => impossible.signal.throwIfAborted());
}

/** Has the grid build the environment of a job that is being packed. `beforePrint` ends the progress line. */
export function gridBuilder(
  options: GridOptions & { readonly local?: boolean; readonly wait?: boolean },
  beforePrint: () => void,
): EnvironmentBuilder {
  return {
    async chooseArchitecture(constraints) {
      const own = process.arch === 'arm64' ? 'arm64' : 'x64';
      if (options.local === true && process.platform !== 'linux') throw new GridError('CONFLICT', 'a local run in it needs Linux');
      if (options.local === true) return own;
      const devices = (await clientOf(options).devices())
        .filter(({ os, state }) => os === 'linux' && state !== 'revoked')
        .filter(({ arch }) => constraints?.arch?.some((allowed) => allowed === arch) ?? true)
        .filter(({ pools = [] }) => constraints?.pools?.some((pool) => pools.includes(pool)) ?? true);
      if (devices.length === 0) throw new NoBuilder('CONFLICT', 'the grid has no Linux machine for this job');
      return devices.filter(({ arch }) => arch === 'arm64').length > devices.length / 2 ? 'arm64' : 'x64';
    },
    async build(wanted, name) {
      const client = clientOf(options);
      if ((await client.builders()).length === 0) throw new NoBuilder('CONFLICT', 'nothing can build it, because the grid has no builder');
      beforePrint();
      note(onOneLine(`using ${name}; --no-environment ignores it`));
      if (options.wait !== false) await obtainEnvironment(client, wanted, (build) => followIfPossible(client, build));
    },
  };
}
