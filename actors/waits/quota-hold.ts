import { storageHold } from '#actors/services/storage/admit-bytes.ts';
import type { QuotaNeed } from '#store/rules/quota.ts';
import type { Store } from '#store/store.ts';

/** Names the limit that allows the job no further attempt, and prefers one that a shard can never fit. Null if there is none. */
export async function quotaHold(
  store: Pick<Store, 'quotasOf' | 'storageLevels'>,
  job: string,
  at: number,
  kinds?: readonly QuotaNeed['kind'][],
): Promise<string | null> {
  const exhausted = (await store.quotasOf([job], at)).exhausted(job).filter(({ kind }) => kinds?.includes(kind) !== false);
  const tooSmall = exhausted.find(({ amount, limit }) => amount > limit);
  const quota = tooSmall ?? exhausted[0];
  if (quota === undefined) return null;
  const { kind, name, amount, limit } = quota;
  if (kind === 'storage') return storageHold(name, (await store.storageLevels()).get(name));
  const subject = {
    running: `the tenant ${name} has reached its quota of running shards (--max-running)`,
    gpus: `the tenant ${name} has reached its quota of GPUs (--max-gpus)`,
    cores: `the cores of ${name} are limited (keys limit --max-cores)`,
    resource: `it needs the counted resource ${name}`,
  }[kind];
  if (tooSmall !== undefined) return `${subject}: a shard needs ${amount}, so none can start until an admin raises the limit of ${limit}`;
  return `${subject}: ${Number(quota.used.toFixed(3))} of ${limit} in use${amount === 1 ? '' : `, and a shard needs ${amount}`}`;
}
