import { interruptionsText, isSuspended } from '#contract/api/interruptions.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { heldBySteps, stepsBefore } from '#contract/api/step-status.ts';
import { uploadText } from '#contract/api/upload-status.ts';
import { followJob, isOver, type JobListener } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { ResultsChanged } from '#sdk/client/job-updates.ts';
import { counted } from '#sdk/client/pack/amounts.ts';

import { createBuildLog } from './build-log.ts';
import { explainReuse, progressNote } from './job-progress.ts';
import { note } from './print.ts';
import { createStepLines } from './step-lines.ts';
import { warningLines } from './warning-lines.ts';

/** What a step is doing, without its name. `why` says why no shard is running. */
function stepStatus(job: JobSummary, steps: readonly JobSummary[], why: string | null): string {
  const { state, shards, counts, reused = 0 } = job;
  const held = heldBySteps(job, steps);
  if (held !== null) return held;
  if (state === 'queued') return why === null ? 'starting' : `starting: ${why}`;
  if (job.shardsUnknown === true) return state;
  const parts = [
    isSuspended(job) ? 'suspended' : state,
    `${counts.provisional + counts.sealed} of ${counted(shards, 'shard')}`,
    reused === 0 ? [] : `${reused} reused`,
    counts.failed === 0 ? [] : `${counts.failed} failed`,
    (why === null && interruptionsText(job.interruptions)) || [],
    isOver(job) ? [] : (why ?? uploadText(job) ?? progressNote(job) ?? []),
  ];
  return parts.flat().join(', ');
}

/** Follows all steps to their ends, with one line for each on stderr. `receiverOf` gives the receiver of a step's provisional results. */
export async function showPipelineProgress(
  client: GridClient,
  submitted: readonly JobSummary[],
  signal: AbortSignal,
  receiverOf?: (id: string) => JobListener['onReports'],
): Promise<JobSummary[]> {
  const steps = [...submitted];
  const whys = steps.map((): string | null => null);
  const width = Math.min(40, Math.max(...steps.map(({ name }) => name.length))) + 1;
  const lines = createStepLines(steps.length);
  const buildLog = createBuildLog(client, () => lines.clear());
  const failure = new AbortController();
  let isUnreachable = false;

  function draw(): void {
    for (const [n, job] of steps.entries()) {
      // The step's line depends on the end of an earlier step, which is about to be reported.
      const shownAs = isOver(job) && stepsBefore(job, steps).some((step) => !isOver(step)) ? { ...job, state: 'queued' as const } : job;
      const isLost = isUnreachable && !isOver(job);
      const status = isLost ? 'the grid does not answer, trying again ...' : stepStatus(shownAs, steps, whys[n] ?? null);
      const isBrief = status === 'starting' && !process.stderr.isTTY;
      if (!isBrief)
        lines.update(n, `${`${job.name}:`.padEnd(width)} ${status}`, isLost ? 'lost' : shownAs.state.replace('sealing', 'running'));
    }
  }

  function follow({ id }: JobSummary, n: number): Promise<JobSummary> {
    function onProgress({ job, why }: { job: JobSummary; why: string | null }): void {
      buildLog.update(job);
      for (const line of isOver(job) ? [] : warningLines(job, { before: steps[n], step: job.name })) {
        lines.clear();
        note(line);
      }
      steps[n] = job;
      whys[n] = why;
      isUnreachable = false;
      draw();
    }
    function onUnreachable(): void {
      isUnreachable = true;
      draw();
    }
    const listener = { onProgress, onUnreachable, onReports: receiverOf?.(id) };
    return followJob(client, id, listener, AbortSignal.any([signal, failure.signal])).catch((error: unknown) =>
      error instanceof ResultsChanged ? error.job : Promise.reject(error),
    );
  }

  try {
    draw();
    const ended = await Promise.all(submitted.map(follow));
    await buildLog.end('finish');
    for (const job of ended) if (job.reused === 0) await explainReuse(client, job, () => {});
    return ended;
  } catch (error) {
    failure.abort();
    await buildLog.end('stop');
    throw error;
  }
}
