import { z } from 'zod';

import { changeShape, NONE, type Settings, type ValuesOf } from '../setting.ts';

/** The limits on the jobs of a person: of all keys and sign-ins with one name in one tenant. */
export const PERSON_SETTINGS = {
  maxPriority: {
    kind: 'priority',
    schema: z.number().int().min(-100).max(100),
    reset: NONE,
    flag: '--max-priority <n>',
    help: 'the highest priority of the person’s jobs, or none; open jobs are lowered to it',
    field: { label: 'Highest priority', hint: 'Open jobs are lowered to it.' },
  },
  maxCores: {
    kind: 'count',
    schema: z.number().int().min(0).max(1_000_000),
    reset: NONE,
    flag: '--max-cores <n>',
    help: 'the most cores that the person’s running shards may reserve together, or none',
    field: { label: 'Cores at once', hint: 'Shards that already run continue.' },
  },
} satisfies Settings;
export type JobLimits = ValuesOf<typeof PERSON_SETTINGS>;

/** Omitted limits stay unchanged, and null removes one. */
export const JobLimitsChange = z.strictObject(changeShape(PERSON_SETTINGS));
export type JobLimitsChange = z.infer<typeof JobLimitsChange>;

/** Empty without limits. */
export function jobLimitsText({ maxPriority, maxCores }: JobLimits): string {
  return [maxPriority !== undefined && `priority ${maxPriority}`, maxCores !== undefined && `cores ${maxCores}`].filter(Boolean).join(', ');
}

/** One entry of `GET /api/resources`. */
export interface ResourceSummary {
  readonly name: string;
  readonly count: number;
  /** The units of the resource that the jobs of all tenants hold. */
  readonly used: number;
  /** The jobs that hold a part of it. Only an admin gets those of other tenants. */
  readonly holders: readonly ResourceHolder[];
}

interface ResourceHolder {
  readonly job: string;
  readonly name: string;
  readonly tenant: string;
  readonly submittedBy: string;
  readonly used: number;
}

export function usedByOthers({ used, holders }: ResourceSummary): number {
  return holders.reduce((rest, holder) => rest - holder.used, used);
}
