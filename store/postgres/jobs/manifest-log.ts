import { sql } from 'kysely';

import type { Store } from '../../store.ts';
import { isJobId } from '../rows.ts';
import type { Database } from '../transaction.ts';

export function manifestMethods(db: Database): Pick<Store, 'findManifest' | 'manifestLog' | 'logPosition'> {
  return {
    async findManifest(job) {
      if (!isJobId(job)) return null;
      const { rows } = await sql<{ body: string; signature: string; sealed_at: number }>`
        select body, signature, sealed_at from manifests where job_id = ${job}
      `.execute(db);
      return rows[0] ? { job, body: rows[0].body, signature: rows[0].signature, sealedAt: rows[0].sealed_at } : null;
    },
    async manifestLog(from, to) {
      const before = to === undefined ? sql`` : sql`and position < ${to}`;
      const { rows } = await sql<{ leaf: Uint8Array }>`
        select leaf from manifest_log where position >= ${from} ${before} order by position
      `.execute(db);
      return rows.map(({ leaf }) => new Uint8Array(leaf));
    },
    async logPosition(job) {
      if (!isJobId(job)) return null;
      const { rows } = await sql<{ position: number }>`select position from manifest_log where job_id = ${job}`.execute(db);
      return rows[0]?.position ?? null;
    },
  };
}
