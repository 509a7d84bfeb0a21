import type { ProcessTree } from '#agent/sandbox/process-tree.ts';
import { GROUP_KILL, GROWTH_BYTES_PER_MS } from '#agent/telemetry/group-kill.ts';
import { MIB } from '#contract/primitives.ts';

import type { DriverHost } from '../driver.ts';
import type { Cause } from './failure-reasons.ts';
import type { MemoryGuard } from './memory-guard.ts';
import { OOM_SAMPLE_MS, type OomKills } from './oom-kills.ts';
import type { ProgramLimits } from './program-limits.ts';
import type { ProgramOutput } from './program-output.ts';
import { repeat } from './repeat.ts';
import type { ScratchMeter } from './scratch-meter.ts';

/**
 * The time between two checks of the scratch space, and the longest between two samples of growing memory. It is no shorter because each
 * sample wakes the agent, which costs a short CPU-bound command a measurable share of its time.
 */
const INTERVAL_MS = 200;
const FOLLOW_INTERVAL_MS = 100;
const MIN_INTERVAL_MS = 15;
const MIN_STEADY_INTERVAL_MS = 50;
const PAUSED_INTERVAL_MS = 500;
const MAX_INTERVAL_MS = 1000;
/** The time between two samples of a large tree, as a multiple of the last one's duration. */
const SAMPLE_INTERVAL_FACTOR = 10;
/** The share of a container's free memory that may be filled while a running program is sampled. */
const MAX_FILLED_SHARE = 0.02;

export interface Watched {
  readonly tree: ProcessTree;
  readonly limits: ProgramLimits;
  /** Enforces the memory limit of a session. */
  readonly memory?: MemoryGuard | undefined;
  readonly scratch: ScratchMeter;
  readonly output: Pick<ProgramOutput, 'stdoutPath' | 'follow' | 'resultBytes'>;
  readonly oomKills: OomKills | null;
  readonly isPaused?: () => boolean;
  /** Suspends the program until the returned function is called. */
  readonly hold: () => (() => void) | undefined;
  readonly end: (cause: Cause) => void;
}

export interface LimitWatch {
  /** The memory in the last sample, and the most in any. */
  memoryBytes(): number;
  peakBytes(): number;
  /** Resolves to the most memory that a sample has shown. @throws if the machine could not be measured */
  stop(): Promise<number>;
}

/** Polls a running program, and ends it when it exceeds a limit. The checks run independently, because each may be slow. */
export function watchLimits({ clock, scheduler }: DriverHost, watched: Watched, groupKill = GROUP_KILL): LimitWatch {
  const { tree, limits, memory, scratch, output, oomKills, isPaused, hold, end } = watched;
  const within = (ms: number): number => Math.min(INTERVAL_MS, Math.max(MIN_INTERVAL_MS, ms));
  const untilFullMs = (bytes: number): number => within(((memory?.limitBytes ?? limits.memoryMiB * MIB) - bytes) / GROWTH_BYTES_PER_MS);
  let peakBytes = 0;
  let lastBytes = 0;
  /** The container's time until it is full at the start of the last sample; 0 if that sample was quick. */
  let beforeSlowSampleMs = 0;

  async function checkProcesses(): Promise<number> {
    const since = clock.now();
    const { memoryBytes, exceeded } = await tree.sample(false, memory?.limitBytes);
    memory?.sampled(memoryBytes);
    if (exceeded !== null) end(exceeded);
    const isGrowing = memoryBytes > lastBytes + MIB;
    lastBytes = memoryBytes;
    peakBytes = Math.max(peakBytes, memoryBytes);
    // While a program grows, the next sample comes before it could reach its limit.
    if (isGrowing) return untilFullMs(memoryBytes);
    return Math.min(MAX_INTERVAL_MS, Math.max(MIN_STEADY_INTERVAL_MS, untilFullMs(0), (clock.now() - since) * SAMPLE_INTERVAL_FACTOR));
  }

  /**
   * Returns the delay until the next check: at most a quarter of the time in which the agent's container could run out of memory.
   * A sample of many processes that allocate waits for the memory lock of each, long enough for them to fill the container. They are then
   * suspended for the rest of the sample, and from the start of the next, whose synchronous reads would delay the suspension.
   */
  async function checkWithinContainer(): Promise<number> {
    if (groupKill === null) return checkProcesses();
    const firstMs = groupKill.untilFullMs();
    let containerMs = firstMs;
    const since = clock.now();
    let release = firstMs < beforeSlowSampleMs * (1 - MAX_FILLED_SHARE) ? hold() : undefined;
    const holdIfFilling = async (): Promise<number> => {
      containerMs = groupKill.untilFullMs();
      if (containerMs < firstMs * (1 - MAX_FILLED_SHARE)) release ??= hold();
      return MIN_INTERVAL_MS;
    };
    const guard = repeat(scheduler, MIN_INTERVAL_MS, holdIfFilling, failed);
    try {
      const ownMs = await checkProcesses();
      beforeSlowSampleMs = clock.now() - since > MIN_INTERVAL_MS ? firstMs : 0;
      return Math.min(ownMs, Math.max(MIN_INTERVAL_MS, containerMs / 4));
    } finally {
      await guard.stop();
      release?.();
    }
  }

  async function checkScratch(): Promise<number> {
    const cause = await scratch.check('running', output.resultBytes());
    if (cause !== null) end(cause);
    return INTERVAL_MS;
  }

  async function followOutput(): Promise<number> {
    await output.follow();
    return FOLLOW_INTERVAL_MS;
  }

  async function sampleOomKills(): Promise<number> {
    oomKills?.sample();
    return OOM_SAMPLE_MS;
  }

  /** A suspended program changes nothing, so it is checked only once. */
  function unlessPaused(check: () => Promise<number>): () => Promise<number> {
    let pausedChecks = 0;
    return async () => {
      pausedChecks = isPaused?.() === true ? pausedChecks + 1 : 0;
      // The agent wakes once for all suspended programs.
      return pausedChecks > 1 ? PAUSED_INTERVAL_MS - (clock.now() % PAUSED_INTERVAL_MS) : check();
    };
  }

  const failed = (): void => tree.kill();
  const checks = [
    repeat(scheduler, groupKill === null ? untilFullMs(0) : MIN_INTERVAL_MS, unlessPaused(checkWithinContainer), failed),
    repeat(scheduler, INTERVAL_MS, unlessPaused(checkScratch), failed),
    repeat(scheduler, OOM_SAMPLE_MS, sampleOomKills, failed),
    ...(output.stdoutPath === undefined ? [] : [repeat(scheduler, FOLLOW_INTERVAL_MS, unlessPaused(followOutput), failed)]),
  ];
  return {
    memoryBytes: () => lastBytes,
    peakBytes: () => peakBytes,
    async stop() {
      await Promise.all(checks.map((check) => check.stop()));
      return peakBytes;
    },
  };
}
