import { z } from 'zod';

import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { Limits } from '#contract/jobs/spec/limits.ts';
import { parseJson } from '#contract/json-value.ts';

import { exceeded } from './limit-reasons.ts';
import { MAX_REASON, oneLine } from './one-line.ts';
import type { ConfinedExit } from './run-confined.ts';

const MEASURED = { exitCode: z.number().int().min(0).max(255).optional(), peakMemoryBytes: z.number().int().nonnegative().optional() };

/** The outcome of an attempt, as a WASM runner or a kernel process reports it in JSON. */
const Verdict = z.union([
  z.strictObject({ ok: z.literal(true), ...MEASURED }),
  z.strictObject({
    ok: z.literal(false),
    reason: z.string(),
    checkpointRefused: z.boolean().optional(),
    machineFailed: z.boolean().optional(),
    notInstalled: z.boolean().optional(),
    /** A WASM module ended itself, with an exit code or by a trap, or the memory watch of a kernel process ended it. */
    ending: z.enum(['exit', 'trap', 'memory']).optional(),
    ...MEASURED,
  }),
]);
export type Verdict = z.infer<typeof Verdict>;

/** Returns null if the text is not a verdict. */
export function parseVerdict(text: string): Verdict | null {
  const verdict = parseLine(Verdict, text);
  return verdict?.ok === false ? { ...verdict, reason: verdict.reason.slice(0, MAX_REASON) } : verdict;
}

export function parseLine<T>(schema: z.ZodType<T>, line: string): T | null {
  return schema.safeParse(parseJson(line)).data ?? null;
}

/** The exceeded limit or the signal that ended a process without a verdict, as fields of the shard's failure. */
export function factsOfExit({ because, limit, signal }: ConfinedExit, limits: Limits): Partial<ShardFailure> {
  if (limit !== undefined) return exceeded(limit, limits[limit]);
  return because === undefined && signal !== null ? { cause: 'signal', signal } : {};
}

/** The verdict for a process that ended without sending one, whatever its exit code is. */
export function verdictOfExit({ because, how, stderr, machineFailed }: ConfinedExit): Verdict {
  if (because !== undefined) return { ok: false, reason: because };
  const prefix = `the attempt's process ended without a result: ${how}`;
  // The JavaScript heap has a fixed size, so no limit of the job helps.
  if (/heap out of memory/i.test(stderr)) return { ok: false, reason: `${prefix} (its JavaScript heap is full)` };
  return { ok: false, reason: oneLine(`${prefix} ${stderr.slice(-1000)}`), machineFailed };
}
