import { attemptText } from '#contract/api/interruptions.ts';
import type { AttemptDetail, ShardDetail, VoteDetail } from '#contract/api/live.ts';
import { stateWord } from '#contract/api/words/state-words.ts';
import { headlineOf } from '#contract/jobs/failure-words.ts';

/** The outcome of an attempt: voted, running, suspended, lost through no fault of its own, or failed. */
export type AttemptKind = 'good' | 'working' | 'suspended' | 'lost' | 'bad';

/** One attempt on the time axis of its shard. `from` and `to` are shares of the axis, 0 to 1. */
export interface AttemptLine {
  readonly id: string;
  readonly device: string;
  readonly deviceName: string;
  readonly kind: AttemptKind;
  readonly label: string;
  /** The reason for its end, without the program's own text. */
  readonly reason: string | null;
  readonly from: number;
  readonly to: number;
  readonly milliseconds: number;
}

export interface AttemptChart {
  readonly lines: readonly AttemptLine[];
  readonly startedAt: number;
  /** Null while an attempt is still open: the axis then ends now. */
  readonly endedAt: number | null;
}

function sameFence(a: { epoch: number; seq: number }, b: { epoch: number; seq: number }): boolean {
  return a.epoch === b.epoch && a.seq === b.seq;
}

function outcomeOf(
  attempt: AttemptDetail,
  vote: VoteDetail | undefined,
  isAccepted: boolean,
): Pick<AttemptLine, 'kind' | 'label' | 'reason'> {
  const reason = attempt.failure === undefined ? attempt.reason : headlineOf(attempt.failure);
  const label = attemptText(stateWord(attempt.state), attempt);
  if (attempt.suspended) return { kind: 'suspended', label, reason };
  if (attempt.state === 'voted')
    return isAccepted && vote && !vote.agrees ? { kind: 'bad', label: 'hash disagrees', reason: null } : { kind: 'good', label, reason };
  if (attempt.state === 'failed' || attempt.state === 'refused') return { kind: 'bad', label, reason };
  return { kind: attempt.state === 'leased' && attempt.endedAt === null ? 'working' : 'lost', label, reason };
}

/** Attempts of a shard, first lease first; null when there were none. */
export function attemptChart(detail: ShardDetail, now: number): AttemptChart | null {
  const attempts = [...detail.attempts].sort((a, b) => a.leasedAt - b.leasedAt || a.fence.seq - b.fence.seq);
  const [first] = attempts;
  if (first === undefined) return null;
  const isOpen = (attempt: AttemptDetail): boolean => attempt.endedAt === null;
  const startedAt = first.leasedAt;
  const lastEnd = Math.max(...attempts.map((attempt) => attempt.endedAt ?? now), startedAt);
  const span = Math.max(1, lastEnd - startedAt);
  const lines = attempts.map((attempt): AttemptLine => {
    const end = Math.max(attempt.leasedAt, attempt.endedAt ?? now);
    const vote = detail.votes.find((candidate) => sameFence(candidate.fence, attempt.fence));
    return {
      id: `${attempt.fence.epoch}.${attempt.fence.seq}`,
      device: attempt.device,
      deviceName: attempt.deviceName,
      ...outcomeOf(attempt, vote, detail.output !== null),
      from: (attempt.leasedAt - startedAt) / span,
      to: (end - startedAt) / span,
      milliseconds: end - attempt.leasedAt,
    };
  });
  return { lines, startedAt, endedAt: attempts.some(isOpen) ? null : lastEnd };
}
