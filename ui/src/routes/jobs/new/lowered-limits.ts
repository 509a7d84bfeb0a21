import type { JobWait } from '#contract/jobs/why-pending.ts';

import type { JobForm } from './job-form.ts';

/** For a job that no device can take: the limits that "Run again" can lower, by the value of `less` in its address. */
export const LOWERED_LIMITS = {
  memory: {
    reasons: ['memoryTotal', 'memoryLimit'],
    button: 'Run again with less memory',
    changes: { memory: '' },
    note: '“Memory per shard” is now empty, so each shard gets as much as it needs. You can also enter an amount.',
  },
  cores: {
    reasons: ['coresTotal', 'coresLimit'],
    button: 'Run again with fewer cores',
    changes: { cpus: '' },
    note: '“Cores per shard” is now empty, so each shard gets one core. You can also enter a number.',
  },
  gpus: {
    reasons: ['backend', 'vramTotal'],
    button: 'Run again with other GPUs',
    changes: {},
    note: 'Change the number, the size or the type of the GPUs under “Limits”.',
  },
} satisfies Record<string, { reasons: JobWait['reason'][]; button: string; changes: Partial<JobForm>; note: string }>;

export type LoweredLimit = keyof typeof LOWERED_LIMITS;
export const LOWERED_NAMES = Object.keys(LOWERED_LIMITS) as LoweredLimit[];

export function limitsToLower({ reason, lacks = [] }: JobWait): LoweredLimit[] {
  const reasons = new Set([reason, ...lacks.map((lack) => lack.reason)]);
  return LOWERED_NAMES.filter((name) => LOWERED_LIMITS[name].reasons.some((one) => reasons.has(one)));
}
