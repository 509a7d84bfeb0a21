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

export function listedSummary({ outline, tally, ...job }: ListedJob): JobSummary {
  const entered = job.entered && [...new Set(job.entered.map(({ shard }) => shard))].sort((a, b) => a - b);
  const effect = outline.verified ? 'an entered attempt does not count, and its shard runs again' : 'a user may have changed the result';
  const stored = job.warnings ?? [];
  const warnings = stored.flatMap(({ code, text, isNote }): NonNullable<JobSummary['warnings']> => (isNote ? [] : [{ code, text }]));
  if (entered && outline.session === undefined)
    warnings.push({ code: 'entered', text: `entered with \`corpgrid exec\`: shard ${entered.join(', ')}; ${effect}` });
  const notes = stored.flatMap(({ text, isNote }) => (isNote ? text : []));
  const displaced = tally.interruptions?.displaced;
  const text = isSuspended({ ...tally, state: job.state }) && suspensionText(shardActivity(tally).suspended, displaced);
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
    ...(text && { waiting: { status: 'waiting', reason: displaced === undefined ? 'owner' : 'slots', text } }),
    ...(outline.open && { shards: Object.values(tally.counts).reduce((sum, count) => sum + count, 0) }),
    ...(warnings.length > 0 && { warnings, warning: warnings.map((warning) => warning.text).join('\n') }),
    ...(notes.length > 0 && { notes }),
    ...(entered && { entered }),
    ...(job.failure && { failure: job.failure }),
    ...(job.reason === SKIPPED && { skipped: true }),
    reasons:
      job.reason === null ? [] : [{ reason: job.reason, shards: job.state === 'queued' ? tally.counts.pending : tally.counts.failed }],
  };
}
