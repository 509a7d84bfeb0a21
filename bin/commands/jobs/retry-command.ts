import { randomUUID } from 'node:crypto';

import { CLI } from '#bin/terminal/cli-name.ts';
import { reportMissed, withMissed } from '#bin/terminal/missed-lines.ts';
import { printOutcome } from '#bin/terminal/job-outcome.ts';
import { showJobProgress } from '#bin/terminal/job-progress.ts';
import { exitFor } from '#bin/terminal/job-summary.ts';
import { note, onOneLine, print, printJson } from '#bin/terminal/print.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { RetryChanges } from '#contract/api/retry.ts';
import { connectArguments } from '#contract/exec/connect-arguments.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { CHOOSER_BY_ACTION, findJob, newestFailedOrCancelled } from '#sdk/client/find-one.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { sizeText } from '#sdk/client/pack/amounts.ts';
import { retryJob } from '#sdk/client/retry/retry-job.ts';
import type { JobFlags } from '#sdk/client/run-flags/job-flags.ts';
import { coresOf, limitsOf, namingFlags } from '#sdk/client/run-flags/job-of-flags.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';
import { appliedOf, productsIn } from '#sdk/client/sessions/applied-record.ts';

import { deliver, finishRun } from './finish-run.ts';
import { recallDelivery, rememberDelivery } from './first-delivery.ts';
import { forEachJob } from './for-each-job.ts';
import { checkWritable, writtenPaths } from './run/destinations.ts';
import type { Repairer } from './run/repair-run.ts';
import { storedRepairer } from './run/with-repairer.ts';
import { clientOf, parseWhole, type GridOptions } from '../settings.ts';
import { step } from './submit-packed.ts';
import { type Destinations, prefixOf } from './way-back.ts';

export interface RetryOptions
  extends GridOptions, Destinations, Pick<JobFlags, 'memory' | 'time' | 'cpus' | 'processes' | 'scratch' | 'maxOutput'> {
  readonly wait: boolean;
  readonly shard?: string;
  readonly failed?: boolean;
  readonly update?: boolean;
  readonly workdir?: string;
}

/** `corpgrid retry`. It delivers each job as its first run did. Several jobs are all submitted before it waits for any. */
export async function retryCommand(ids: readonly string[], options: RetryOptions): Promise<void> {
  if (options.shard !== undefined) return restartShard(ids, parseWhole(options.shard, '--shard', 0, 1_000_000), options);
  if (options.workdir !== undefined && options.update !== true)
    throw badFlag('--workdir', 'it says where --update finds the files', 'add --update');
  const { out, table, json, wait } = options;
  const hasPlace = out !== undefined || table !== undefined;
  if (hasPlace && ids.length > 1)
    throw badFlag(out === undefined ? '--table' : '--out', 'it takes the results of one job', 'retry each job on its own');
  const changes = { limits: limitsOf(options), resources: options.cpus === undefined ? undefined : { cores: coresOf(options.cpus) } };
  const client = clientOf(options);
  async function submit(given: string): Promise<readonly [JobSummary, Destinations | undefined]> {
    const id = await findJob(client, given, newestFailedOrCancelled, note);
    const first = recallDelivery(id);
    const places = hasPlace ? { ...first, ...(out !== undefined && { out, project: undefined }), table: table ?? first?.table } : first;
    if (places !== undefined && wait) checkWritable({ ...places, json }, false);
    const job = await submitAgain(client, id, changes, options, places ?? {});
    // Without a record of the first run, the retry completes the folder that has its changes.
    const project = appliedOf(id)?.folder;
    const delivery = places ?? (project === undefined ? undefined : { project });
    if (delivery !== undefined) rememberDelivery(job.id, delivery);
    return [job, delivery];
  }
  const repairerOf = async (job: JobSummary): Promise<Repairer | undefined> => (wait ? storedRepairer(client, job, options) : undefined);
  if (hasPlace) {
    const [job, places] = await submit(ids[0] ?? '');
    return finishRun(client, job, { ...places, json, wait, repairer: await repairerOf(job) });
  }
  const submitted = new Map<string, Awaited<ReturnType<typeof submit>>>();
  await forEachJob(ids, false, async (given) => submitted.set(given, await submit(given)));
  const jobs: object[] = [];
  for (const [started, places] of submitted.values()) {
    if (places !== undefined && wait) {
      note(`job ${started.id}`);
      const repairer = await repairerOf(started);
      await deliver(client, started, { ...places, json, repairer, cancels: false, onJson: (document) => jobs.push(document) });
      continue;
    }
    const job = wait ? await showJobProgress(client, started.id) : started;
    const [checked] = await withMissed(client, [job]);
    jobs.push(checked ?? job);
    if (!json) await printOutcome(client, job);
    exitFor(job);
    reportMissed(checked?.missed);
  }
  if (json) printJson(ids.length === 1 ? jobs[0] : jobs);
}

async function restartShard(ids: readonly string[], shard: number, options: RetryOptions): Promise<void> {
  const client = clientOf(options);
  await forEachJob(ids, options.json, async (given) => {
    const restarted = await client.restartShard(await findJob(client, given, CHOOSER_BY_ACTION.cancel, note), shard);
    if (!options.json) print(`restarted shard ${shard} of job ${shortId(restarted.id)}`);
    return restarted;
  });
}

async function submitAgain(
  client: GridClient,
  id: string,
  changes: Pick<RetryChanges, 'limits' | 'resources'>,
  options: RetryOptions,
  places: Destinations,
): Promise<JobSummary> {
  const { failed = false, update = false, workdir } = options;
  const { job: submitted, notes } = await step((show) =>
    retryJob(client, id, {
      id: randomUUID(),
      failed,
      update,
      ...changes,
      out: prefixOf(options),
      folder: '.',
      workdir,
      outFolders: [...writtenPaths({}), ...writtenPaths(places)],
      productsIn: places.project === undefined ? undefined : productsIn,
      fromFlags: true,
      onProgress: show,
      onBytes: (done, total) => show(`uploading ${sizeText(done)} of ${sizeText(total)}`),
    }),
  ).catch((error: unknown) => {
    throw namingFlags(error);
  });
  for (const text of notes) note(onOneLine(`note: ${text}`));
  const { from, ports = [] } = submitted.session ?? {};
  if (from !== undefined)
    note(`continuing the work of session ${shortId(from)}; connect with: ${CLI} ${connectArguments(shortId(submitted.id), ports)}`);
  return submitted;
}
