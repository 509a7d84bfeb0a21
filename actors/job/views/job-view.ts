import { isSuspended, shardActivity, suspensionText } from '#contract/api/interruptions.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { SKIPPED } from '#contract/jobs/needs.ts';
import { type ListedJob, outlineOf } from '#store/job-list.ts';
import type { JobTally } from '#store/job-tally.ts';
import type { JobRow } from '#store/rows.ts';

/** A job as the API shows it, from its row and the tally of its shards. */
export function jobSummary(job: JobRow, tally: JobTally): JobSummary {
  return listedSummary({ ...job, outline: outlineOf(job.spec), tally });
}

export function listedSummary(listed: ListedJob): JobSummary {
  const { outline, tally, ...job } = listed;
  return {
    id: job.id,
    state: job.state,
    tenant: job.tenant,
    submittedBy: job.submittedBy,
    submittedAt: job.submittedAt,
    finishedAt: job.finishedAt,
    priority: job.priority,
    ...outline,
    ...tally,
    ...(job.timeLimitSeconds !== undefined && { timeLimitSeconds: job.timeLimitSeconds }),
    ...(job.upload && { upload: job.upload }),
    ...(job.timing && job.finishedAt !== null && { timing: job.timing }),
    ...suspensionOf(listed),
    ...(outline.open && { shards: Object.values(tally.counts).reduce((sum, count) => sum + count, 0) }),
    ...remarksOf(listed),
    ...(job.failure && { failure: job.failure }),
    ...(job.reason === SKIPPED && { skipped: true }),
    reasons:
      job.reason === null ? [] : [{ reason: job.reason, shards: job.state === 'queued' ? tally.counts.pending : tally.counts.failed }],
  };
}

/** The shards in which someone has used `corpgrid exec`, and the job's warnings and notes. */
function remarksOf(job: ListedJob): Pick<JobSummary, 'entered' | 'warnings' | 'warning' | 'notes'> {
  const { verified, session } = job.outline;
  const entered = job.entered && [...new Set(job.entered.map(({ shard }) => shard))].sort((a, b) => a - b);
  const effect = verified ? 'an entered attempt does not count, and its shard runs again' : 'a user may have changed the result';
  const stored = job.warnings ?? [];
  const warnings = stored.flatMap(({ code, text, isNote }): NonNullable<JobSummary['warnings']> => (isNote ? [] : [{ code, text }]));
  if (entered && session === undefined)
    warnings.push({ code: 'entered', text: `entered with \`corpgrid exec\`: shard ${entered.join(', ')}; ${effect}` });
  const notes = stored.flatMap(({ text, isNote }) => (isNote ? text : []));
  return {
    ...(warnings.length > 0 && { warnings, warning: warnings.map((warning) => warning.text).join('\n') }),
    ...(notes.length > 0 && { notes }),
    ...(entered && { entered }),
  };
}

/** A suspended job waits: for slots if its shards have made room for other work, and otherwise for the users of their machines. */
function suspensionOf({ state, tally }: ListedJob): Pick<JobSummary, 'waiting'> {
  const displaced = tally.interruptions?.displaced;
  const text = isSuspended({ ...tally, state }) && suspensionText(shardActivity(tally).suspended, displaced);
  return text ? { waiting: { status: 'waiting', reason: displaced === undefined ? 'owner' : 'slots', text } } : {};
}
