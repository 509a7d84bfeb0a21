import { z } from 'zod';

/** What a tenant has stored, and its quota. All sizes are bytes. */

export const STORAGE_KINDS = ['inputs', 'outputs', 'logs', 'environments', 'deployments', 'files', 'uploads'] as const;
export type StorageKind = (typeof STORAGE_KINDS)[number];

/** The response of `GET /api/storage` has one for each tenant that the key may see. */
export const TenantStorage = z.object({
  tenant: z.string(),
  /** An object counts once, and in full even if another tenant has the same bytes. */
  usedBytes: z.number(),
  /** Null: no limit. */
  quotaBytes: z.number().nullable(),
  /** `uploads` are unfinished, or not yet named by a job. */
  kinds: z.record(z.enum(STORAGE_KINDS), z.number()),
  /** The largest things that the tenant can delete, the largest first. */
  largest: z.array(
    z.object({
      type: z.enum(['job', 'environment', 'deployment', 'file', 'schedule']),
      id: z.string(),
      bytes: z.number(),
      /** Only for a key that may read jobs. `finishedAt` is null until the job has ended. */
      job: z.object({ name: z.string(), submittedBy: z.string(), finishedAt: z.number().nullable() }).optional(),
    }),
  ),
  /** The grid is counting its history, as after an upgrade. `usedBytes` is then its last complete count, and the details are missing. */
  isCounting: z.literal(true).optional(),
  /** With `isCounting`: there is no complete count from just before. A tenant with a quota then gets BUSY for new work. */
  isUnknown: z.literal(true).optional(),
});
export type TenantStorage = z.infer<typeof TenantStorage>;

/** The most things that `GET /api/storage` lists for a tenant. */
export const MAX_LARGEST = 25;

/** The response of `GET /api/objects/unused`: the size of the stored objects that nothing refers to. */
export const UnusedObjects = z.object({
  /** What a sweep with `deleted` frees now. */
  freeableBytes: z.number(),
  /** What stays, because it was uploaded or needed in the last two days. */
  sparedBytes: z.number(),
});

export const COUNTING_NOTE = 'the grid is still counting its history, and until then a quota uses the last complete count, or delays new work if there is none';

/** The command that deletes one of `largest`. The CLI has none for the files of `/v1/files`. */
export function deleteCommand({ type, id }: TenantStorage['largest'][number]): string {
  if (type === 'file') return `DELETE /v1/files/${id}`;
  return type === 'job' ? `corpgrid delete ${id}` : `corpgrid ${type}s delete ${type === 'environment' ? id.slice(0, 12) : id}`;
}
