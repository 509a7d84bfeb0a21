import type { MikroORM } from '@mikro-orm/postgresql';
import { sql } from 'kysely';
import { describe, expect, it } from 'vitest';

import { createPostgresStore } from '#store/postgres/postgres-store.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';

import { KEY, opened, exported, contents, tables, take, rewritten, usePostgres } from './store-exports.ts';

usePostgres();

describe('an export', () => {
  it('restores every row, sequence and object into an empty installation', async () => {
    const { orm, objects, file, report, large } = await exported();
    const target = await opened('empty');
    const store = memoryObjects();
    const taken = await take(file, target, store);
    const { missing, ...written } = report;
    expect(taken).toEqual({ ...written, pem: KEY.pem });
    expect(missing).toContainEqual({ sha256: 'f'.repeat(64), usedBy: ['file file-1'] });
    expect(report.objects).toBe(2);
    const restored = await contents(target);
    expect(restored).toEqual(await contents(orm));
    for (const table of ['usage_entries', 'usage_totals', 'usage_prices', 'device_work', 'notices', 'schedules'])
      expect(restored[table], table).not.toEqual([]);
    const pools = await createPostgresStore(target).poolSnapshot('');
    expect(pools?.rules.bound.get('acme')).toEqual(['finance']);
    expect(pools).toEqual(await createPostgresStore(orm).poolSnapshot(''));
    expect(await store.verify(large.sha256)).toBe(true);
    expect(await objects.head(large.sha256)).toEqual(await store.head(large.sha256));
    // The new installation must not reuse a fence.
    const next = (from: MikroORM) => sql<{ next: number }>`select nextval('attempt_fence') as next`.execute(from.em.fork().getKysely());
    expect((await next(target)).rows).toEqual((await next(orm)).rows);
  });

  it('is undone completely if a row cannot be inserted', async () => {
    const { file } = await exported();
    const twice = await rewritten(file, (lines) => lines.flatMap((line) => (line.startsWith('R {"id":"c0ffee') ? [line, line] : [line])));
    const target = await opened('empty');
    await expect(take(twice, target)).rejects.toThrow(/duplicate key/);
    expect(await tables(target)).toBe(0);
    await take(file, target);
  });
});
