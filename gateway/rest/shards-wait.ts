import type { JobSummary } from '#contract/api/live.ts';
import type { ShardsWait } from '#contract/api/open-jobs.ts';
import { LOG_PAGE, type LogRow } from '#store/attempt-reports.ts';
import type { Store } from '#store/store.ts';

import type { GatewayArgs } from '../context.ts';

const MAX_LINE_LENGTH = 300;
/** The builder announces each step with this prefix. The other lines are the output of its tools. */
const STEP = /^corpgrid: (?!warning: )(.+)/gm;

/** Why no shard of a job runs; undefined if one does, or is about to. The caller has checked the job's tenant. */
export async function shardsWait({ jobs, services }: Pick<GatewayArgs, 'jobs' | 'services'>, id: string): Promise<ShardsWait | undefined> {
  const job = await jobs.summary(id, null);
  if (job.state !== 'queued' && job.state !== 'paused') return job.waiting;
  const { build: buildId, hash } = job.environment ?? {};
  if (job.state === 'paused' || buildId === undefined || hash !== undefined) {
    const { hold, text } = await jobs.why(id, null, null);
    return { status: 'waiting', reason: hold, text };
  }
  const build = await jobs.summary(buildId, null);
  const line = await currentStep(services.store, build);
  // The fraction is 0 during the first step.
  const progress = build.progress === undefined || build.progress.fraction === 0 ? null : build.progress.fraction;
  return {
    status: build.waiting?.status ?? 'waiting',
    reason: 'environment',
    text: buildText(build),
    ...(build.waiting?.lacks && { lacks: build.waiting.lacks }),
    ...(build.waiting?.queue && { queue: build.waiting.queue }),
    build: { job: buildId, progress, line },
  };
}

function buildText({ id, state, waiting }: JobSummary): string {
  if (waiting?.status === 'unplaceable') return `the environment cannot be built (job ${id}), because ${waiting.text}`;
  if (waiting !== undefined) return `the build of the environment (job ${id}) is waiting: ${waiting.text}`;
  return state === 'paused' ? `the build of the environment (job ${id}) is paused` : `the grid is building the environment (job ${id})`;
}

/** What is kept of a log has at most a megabyte for each stream, so this reads few pages. */
async function currentStep(store: Store, { id }: JobSummary): Promise<string | null> {
  const chunks: LogRow[] = [];
  for (let isFull = true; isFull;) {
    const page = await store.readLogs(id, { index: 0, streams: ['stderr'], after: chunks.at(-1)?.id ?? 0 });
    chunks.push(...page);
    isFull = page.length === LOG_PAGE.chunks;
  }
  const log = Buffer.concat(chunks.map(({ bytes }) => bytes)).toString('utf8');
  const step = [...log.matchAll(STEP)].at(-1)?.[1];
  return (
    step
      ?.replaceAll(/\p{Cc}/gu, ' ')
      .trim()
      .slice(0, MAX_LINE_LENGTH)
      .toWellFormed() ?? null
  );
}
