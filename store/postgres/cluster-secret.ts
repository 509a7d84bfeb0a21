import { sql } from 'kysely';

import type { Database } from './transaction.ts';

export const GRID_KEY = 'grid-key';

export function readGridSeed(db: Database): Promise<Uint8Array | undefined> {
  return readSeed(db, GRID_KEY);
}

/** Stores the first caller's seed under the name, and returns that seed to every caller. */
export async function clusterSecret(db: Database, name: string, makeSeed: () => Uint8Array): Promise<Uint8Array> {
  const kept = await readSeed(db, name);
  if (kept) return kept;
  await sql`insert into cluster_secrets (name, seed) values (${name}, ${Buffer.from(makeSeed())}) on conflict do nothing`.execute(db);
  const seed = await readSeed(db, name);
  if (!seed) throw new Error('The cluster secret was written and cannot be read.');
  return seed;
}

async function readSeed(db: Database, name: string): Promise<Uint8Array | undefined> {
  const { rows } = await sql<{ seed: Uint8Array }>`select seed from cluster_secrets where name = ${name}`.execute(db);
  return rows[0] && new Uint8Array(rows[0].seed);
}
