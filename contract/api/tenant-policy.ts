import { z } from 'zod';

import { HostPatterns } from '../jobs/host-pattern.ts';
import { EXPECTED_CHANGE } from '../list-change.ts';
import { PoolNames } from '../pools/pool-names.ts';
import { changeShape, type Settings, SWITCH, type ValuesOf } from '../setting.ts';
import { MAX_TARGETS, type NoticeTarget, Notify } from './notices.ts';

export const TenantName = z.string().regex(/^[a-z0-9][a-z0-9-]{0,62}$/, 'expected a name of lower-case letters, digits and -');

export const MAX_KEEP_DAYS = 36_500;
const YEAR_SECONDS = 365 * 86_400;
const quotaUpTo = (max: number) => ({ kind: 'count', schema: z.number().int().min(0).max(max), reset: /^none$/ }) as const;

export const TENANT_SETTINGS = {
  weight: {
    kind: 'weight',
    schema: z.number().min(0.001).max(1_000),
    flag: '--weight <n>',
    help: 'the tenant’s relative share of a fully used grid',
    field: { label: 'Weight', hint: 'The tenant’s relative share of a fully used grid.', placeholder: '', required: true },
  },
  maxRunning: {
    ...quotaUpTo(1_000_000),
    flag: '--max-running <n>',
    help: 'maximum concurrent attempts, or none',
    field: { label: 'Max running', hint: 'Concurrent attempts.' },
  },
  maxGpus: {
    ...quotaUpTo(100_000),
    flag: '--max-gpus <n>',
    help: 'maximum GPUs in use, or none',
    field: { label: 'Max GPUs' },
    audit: 'max GPUs',
  },
  storageBytes: {
    ...quotaUpTo(2 ** 52),
    kind: 'bytes',
    flag: '--storage <size>',
    help: 'maximum stored bytes, such as 500G, or none',
    field: { label: 'Storage quota in GiB', hint: 'Inputs, results, logs, environments, deployments and files.' },
    audit: 'storage quota',
  },
  /** Its retention period. Default: the grid's. */
  keepDays: {
    kind: 'count',
    schema: z.number().int().min(1).max(MAX_KEEP_DAYS),
    reset: /^default$/,
    flag: '--keep-days <n>',
    help: 'delete its finished work after this many days; or default, which is the grid’s --keep-days',
    field: { label: 'Retention in days', hint: 'Older finished jobs and completions are deleted for good.', placeholder: 'as the grid' },
    audit: 'retention in days',
  },
  /** The patterns of all hosts that its jobs may ask for. */
  allowHosts: {
    kind: 'hosts',
    schema: HostPatterns,
    flag: '--allow-host <host...>',
    help: 'all hosts that its jobs may ask for, as HOST[:PORT], *.DOMAIN or * for any; or none',
    field: {
      label: 'Allowed hosts',
      hint: 'Its jobs may ask for these hosts, on devices that allow them too. Separated by commas.',
      placeholder: 'e.g. api.example.com, *.example.org:8443',
    },
    audit: 'allowed hosts',
  },
  /** The tenant's work runs only in these pools. An empty list ends the binding. */
  pools: {
    kind: 'pools',
    schema: PoolNames,
    flag: '--pools <names>',
    help: 'run its work only in these device pools, separated by commas; or any',
    field: { label: 'Pools', hint: 'Its work runs only in these device pools. Separated by commas; empty for any.' },
  },
  /** How long machines keep the data of its jobs after its last use. Default: one day. */
  cacheSeconds: {
    kind: 'cacheTime',
    schema: z.number().int().min(60).max(YEAR_SECONDS),
    reset: /^default$/,
    flag: '--cache-time <duration>',
    help: 'how long devices keep its job data after the last use, such as 2h or 7d; or default, which is 1d',
    field: { label: 'Cache time in hours', hint: 'How long devices keep job data after its last use.', placeholder: '24' },
    audit: 'cached data kept for',
  },
  eraseAfterJob: {
    ...SWITCH,
    kind: 'toggle',
    flag: '--erase-after-job',
    help: 'devices erase the data of each of its jobs when the job ends',
    helpOfNo: 'they keep it for the cache time',
    field: { label: 'Erase from devices when a job ends' },
  },
  forbidExec: {
    ...SWITCH,
    kind: 'ban',
    flag: '--exec <choice>',
    help: 'allow or forbid `corpgrid exec` in the shards of its jobs',
    field: { label: 'Forbid shells and commands in running shards (exec)' },
  },
  shareWork: {
    ...SWITCH,
    flag: '--share-work <choice>',
    help: 'on lets its submitters read and change each other’s work; off, the default, keeps it to its owner and admins',
    field: { label: 'Submitters may read and change each other’s work' },
  },
} satisfies Settings;

/** The name of a person's keys. */
export const PersonName = z.string().regex(/^[^\0]{1,300}$/, 'expected the name of a key');

/** The body of `PUT /api/tenants/NAME`. Omitted fields stay unchanged, and null restores a default. */
export const PolicyChange = z.strictObject({
  ...changeShape(TENANT_SETTINGS),
  /** The targets that get the notices of all its jobs and schedules. A list replaces them, and `remove` has the ids of present ones. */
  notify: z.union([Notify, z.strictObject({ add: Notify, remove: z.array(z.string()).max(MAX_TARGETS) })], EXPECTED_CHANGE).optional(),
  create: z.boolean().optional().describe('refuse a name that is in use'),
});
export type PolicyChange = z.input<typeof PolicyChange>;

/** One tenant in the response of `GET /api/tenants`. An optional setting is absent while it has its default. */
export interface TenantSummary extends Omit<ValuesOf<typeof TENANT_SETTINGS>, 'maxRunning' | 'maxGpus'> {
  readonly name: string;
  /** A tenant with weight 2 gets twice as much as one with weight 1, while both have work waiting. */
  readonly weight: number;
  /** The maximum number of concurrent attempts; null for no limit. */
  readonly maxRunning: number | null;
  /** The maximum number of GPUs in use; null for no limit. */
  readonly maxGpus: number | null;
  readonly notify?: readonly (NoticeTarget & { readonly id: string })[];
}
