import { roughDuration } from '../data/duration-text.ts';
import type { AttemptMarks, JobInterruptions, JobSummary } from './live.ts';

/** The words for suspensions, copies, restarts and the time left, which all clients and notices share. */

const countText = (n: number, one: string, several = `${one}s`): string | false => n > 0 && `${n} ${n === 1 ? one : several}`;
const joined = (parts: readonly (string | false | undefined)[]): string | null => parts.filter(Boolean).join(', ') || null;

/** Counts the unfinished shards by what they do now. Their stored states do not tell that. */
export function shardActivity({ counts, interruptions, waiting }: Pick<JobSummary, 'counts' | 'interruptions' | 'waiting'>) {
  const started = counts.leased + counts.voting;
  const suspended = Math.min(started, interruptions?.suspended ?? 0);
  // No shard of a waiting job runs. That includes those that need a further vote, which is no interruption.
  const requeued = Math.min(started - suspended, waiting === undefined ? (interruptions?.requeued ?? 0) : started);
  return { running: started - suspended - requeued, suspended, waiting: counts.pending + counts.blocked + requeued };
}

/** The job has suspended shards, and none that runs. */
export function isSuspended(job: Pick<JobSummary, 'state' | 'counts' | 'interruptions'>): boolean {
  const { running, suspended } = shardActivity(job);
  return job.state === 'running' && suspended > 0 && running === 0;
}

/** Explains why `shards` shards of a running job are suspended. `displaced` of them made room for other work. */
export function suspensionText(shards: number, displaced = 0): string {
  const madeRoom = `${countText(displaced, 'shard is', 'shards are')} suspended to make room for other work`;
  if (displaced > 0) return shards > displaced ? `${madeRoom}, and ${suspensionText(shards - displaced)}` : madeRoom;
  const subject = shards === 1 ? '1 shard is suspended while its machine is' : `${shards} shards are suspended while their machines are`;
  return `${subject} in use or unavailable`;
}

/** Null unless a shard has run more than once, or will. */
export function repetitionsText({ copies = 0, restarts = 0, lostSeconds = 0 }: Partial<JobInterruptions> = {}): string | null {
  const lost = lostSeconds > 0 && `${roughDuration(lostSeconds)} of work lost`;
  return joined([countText(copies, 'copy', 'copies'), countText(restarts, 'restart'), lost]);
}

export function interruptionsText({ suspended = 0, suspendedSeconds = 0, ...others }: Partial<JobInterruptions> = {}): string | null {
  const past = suspendedSeconds > 0 && `suspended for ${roughDuration(suspendedSeconds)} in total`;
  return joined([countText(suspended, 'shard suspended', 'shards suspended') || past, repetitionsText(others) ?? false]);
}

export function attemptText(stateWord: string, { copy, overruled, suspended, suspendedSeconds = 0 }: AttemptMarks): string {
  const notes = joined([copy && 'copy', overruled && 'overruled', !suspended && (interruptionsText({ suspendedSeconds }) ?? false)]);
  return `${suspended ? 'suspended' : stateWord}${notes === null ? '' : ` (${notes})`}`;
}

/** The time left, or why it is unknown. Null until a rate is known. */
export function estimateText({ secondsLeft, noEstimate }: NonNullable<JobSummary['progress']>): string | null {
  if (noEstimate !== undefined) return `no estimate while a shard is ${noEstimate}`;
  return secondsLeft === null ? null : `about ${roughDuration(Math.max(1, secondsLeft))} left`;
}
