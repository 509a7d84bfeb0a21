import { attemptText } from '#contract/api/interruptions.ts';
import type { HistoryEntry } from '#contract/api/live.ts';
import { stateWord } from '#contract/api/words/state-words.ts';

import type { AttemptKind } from './attempt-lines.ts';

/** One attempt. `from` and `to` are shares of the time axis. `track` keeps attempts apart that ran at once on one device. */
export interface TimelineBar {
  readonly shard: number;
  readonly kind: AttemptKind;
  readonly label: string;
  /** The text on the bar of a copy, or of an attempt that is or was suspended. */
  readonly note?: string;
  readonly from: number;
  readonly to: number;
  readonly track: number;
  /** Null if the start is older than the events. */
  readonly milliseconds: number | null;
}

export interface TimelineLane {
  readonly device: string;
  readonly deviceName: string;
  readonly tracks: number;
  readonly bars: readonly TimelineBar[];
}

export interface Timeline {
  readonly startedAt: number;
  readonly endedAt: number;
  readonly lanes: readonly TimelineLane[];
}

const KINDS: Readonly<Record<string, AttemptKind>> = { leased: 'working', voted: 'good', failed: 'bad', refused: 'bad' };

/** A slot is leased again just before the end of its last attempt is recorded. Such an overlap needs no second track. */
const MAX_OVERLAP_MS = 250;
const MAX_OVERLAP_SHARE = 0.05;

interface Attempt {
  readonly startedAt: number | null;
  last: HistoryEntry;
}

/** Pairs the events of a job, newest first, into attempts by device. Attempts without an end last until `now`. Null without attempts. */
export function timelineOf(events: readonly HistoryEntry[], now: number): Timeline | null {
  const attempts: Attempt[] = [];
  const open = new Map<string, Attempt>();
  for (const event of events.toReversed()) {
    if (event.event === 'vote refused') continue;
    const key = `${event.device} ${event.shard}`;
    const running = event.event === 'leased' ? undefined : open.get(key);
    const attempt = running ?? { startedAt: event.event === 'leased' ? event.at : null, last: event };
    attempt.last = event;
    if (running === undefined) attempts.push(attempt);
    if (event.event === 'leased') open.set(key, attempt);
    else open.delete(key);
  }
  const startedAt = events.at(-1)?.at;
  if (startedAt === undefined || attempts.length === 0) return null;
  const endOf = ({ last }: Attempt): number => (last.event === 'leased' ? Math.max(now, last.at) : last.at);
  const endedAt = Math.max(...attempts.map(endOf));
  const share = (at: number): number => (at - startedAt) / Math.max(1, endedAt - startedAt);

  const lanes = new Map<string, { device: string; deviceName: string; trackEnds: number[]; bars: TimelineBar[] }>();
  for (const attempt of attempts.toSorted((a, b) => (a.startedAt ?? 0) - (b.startedAt ?? 0))) {
    const { device, deviceName, shard, event, reason, copy, suspended, suspendedSeconds } = attempt.last;
    const word = attemptText(stateWord(event), attempt.last);
    const lane = lanes.get(device) ?? { device, deviceName, trackEnds: [], bars: [] };
    lanes.set(device, lane);
    const start = attempt.startedAt ?? startedAt;
    const end = endOf(attempt);
    const free = lane.trackEnds.findIndex((at) => at <= start + MAX_OVERLAP_SHARE * (endedAt - startedAt) && at <= start + MAX_OVERLAP_MS);
    const track = free < 0 ? lane.trackEnds.length : free;
    lane.trackEnds[track] = end;
    lane.bars.push({
      shard,
      track,
      kind: suspended ? 'suspended' : (KINDS[event] ?? 'lost'),
      ...((copy ?? suspended ?? suspendedSeconds) && { note: word }),
      label: `${word}${reason === null ? '' : `: ${reason}`}`,
      from: share(start),
      to: share(end),
      milliseconds: attempt.startedAt === null ? null : end - start,
    });
  }
  const sorted = [...lanes.values()].sort((a, b) => a.deviceName.localeCompare(b.deviceName, 'en', { numeric: true }));
  return { startedAt, endedAt, lanes: sorted.map(({ trackEnds, ...lane }) => ({ ...lane, tracks: trackEnds.length })) };
}
