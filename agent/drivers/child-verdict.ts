import { z } from 'zod';

import { MAX_REASON, oneLine } from './one-line.ts';
import type { Ended } from './run-confined.ts';

/** What a process of ours says of its attempt: one line of JSON. */
const Verdict = z.union([
  z.strictObject({ ok: z.literal(true) }),
  z.strictObject({
    ok: z.literal(false),
    reason: z.string(),
    checkpointRefused: z.boolean().optional(),
    machineFailed: z.boolean().optional(),
  }),
]);
export type Verdict = z.infer<typeof Verdict>;

/** Only a well-formed first line counts, whatever the exit code says. Without one the process died before it, or in the middle of it. */
export function verdictOf(answer: string, ended: Ended): Verdict {
  if (ended.because !== undefined) return { ok: false, reason: ended.because };
  const [line = '', rest] = answer.split('\n', 2);
  const verdict = rest === undefined ? null : parseLine(Verdict, line);
  if (verdict === null) return unexplained(ended);
  return verdict.ok ? verdict : { ...verdict, reason: verdict.reason.slice(0, MAX_REASON) };
}

export function parseLine<T>(schema: z.ZodType<T>, line: string): T | null {
  try {
    return schema.safeParse(JSON.parse(line)).data ?? null;
  } catch {
    return null;
  }
}

function unexplained({ how, stderr, machineFailed }: Ended): Verdict {
  const heap = /heap out of memory/i.test(stderr) ? ' (out of memory)' : '';
  const reason = oneLine(`the attempt's process ended without a result: ${how}${heap} ${heap === '' ? stderr.slice(-1000) : ''}`);
  return { ok: false, reason, machineFailed };
}
