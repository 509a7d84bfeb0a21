import type { IncomingVote } from '#actors/job/job-events.protocol.ts';
import type { ShardOutcome } from '#store/appended-shards.ts';
import type { NewAttemptReport } from '#store/attempt-reports.ts';
import type { VoteRow } from '#store/rows.ts';

import type { PreparedVote, QuorumScope } from './quorum-scope.ts';

export function voteRowOf(
  { job, ballots }: Pick<QuorumScope, 'job' | 'ballots'>,
  vote: PreparedVote,
  { shardId, refusal, at }: Pick<VoteRow, 'shardId' | 'refusal' | 'at'>,
): VoteRow {
  const { message } = vote;
  const { attachment, attachmentBytes } = message;
  const batch = vote.place ?? message.batch;
  return {
    fence: message.fence,
    job: job.id,
    shardId,
    index: message.shard,
    device: vote.device,
    output: message.output,
    bytes: refusal === null ? (message.bytes ?? null) : null,
    ...(refusal === null && attachment && { attachment, ...(attachmentBytes && { attachmentBytes }) }),
    signature: message.signature,
    ...(batch === undefined ? {} : { batch }),
    refusal,
    at,
    ...ballots.machineOf(message.fence),
  };
}

/** What the store has on a shard that this vote has decided alone. Undefined if its attempt has a log, or has reported separately. */
export function outcomeOf({
  message: { shard: index, output, bytes, report },
  device,
  deviceName,
}: IncomingVote): ShardOutcome | undefined {
  if (report?.usage === undefined || report.logs.length > 0 || deviceName === undefined) return undefined;
  const { exitCode, seconds } = report.usage;
  return {
    index,
    output,
    bytes: bytes ?? null,
    reason: null,
    device,
    deviceName,
    exitCode,
    seconds,
    stderr: new Uint8Array(),
    stderrSize: 0,
  };
}

export function reportOf({ message: { job, shard: index, fence, report }, device }: IncomingVote): NewAttemptReport | undefined {
  if (report === undefined) return undefined;
  const { stdoutIsOutput, logs, ...rest } = report;
  // An empty chunk tells readers of the log that stdout is the vote's output.
  const stdout = stdoutIsOutput === true ? [{ stream: 'stdout' as const, offset: 0, bytes: new Uint8Array() }] : [];
  return { job, index, attempt: fence.seq, device, logs: [...stdout, ...logs], ...rest };
}
